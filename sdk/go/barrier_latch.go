package quorate

import (
	"context"
	"time"
)

// A Latch opens when a number of things are done, and then stays open.
type Latch struct {
	client   *Client
	resource resource
	count    int
}

// Latch returns the latch of this name. All clients must name the same count, from 1 to 65536.
func (c *Client) Latch(name string, count int) *Latch {
	return &Latch{c, resource{"latches", name}, count}
}

// CountDown lowers the count by one. Each name in by counts only once, also after a restart. With
// an empty name, each call counts.
func (l *Latch) CountDown(ctx context.Context, by string) error {
	ctx, cancel := l.client.callContext(ctx)
	defer cancel()
	if err := l.create(ctx); err != nil {
		return err
	}
	body := object{}
	if by != "" {
		body["by"] = by
	}
	return l.client.transport.fetch(ctx, l.resource.request("POST", "/count-downs", body), nil)
}

// Wait returns when the count is zero, or with [ErrTimeout] after [Wait].
func (l *Latch) Wait(ctx context.Context, wait ...Wait) error {
	limit := limitOf(wait...)
	ctx, cancel := l.client.waitContext(ctx, limit)
	defer cancel()
	if err := l.create(ctx); err != nil {
		return err
	}
	return limit.poll(func(wait time.Duration) (bool, error) {
		var state struct{ Remaining int }
		r := l.resource.request("GET", "?wait="+formatDuration(wait), nil)
		err := l.client.transport.fetch(ctx, r.polling(wait), &state)
		return state.Remaining == 0, err
	})
}

// Delete removes the latch. Its next use begins with the full count.
func (l *Latch) Delete(ctx context.Context) error {
	return l.client.call(ctx, l.resource.request("DELETE", "", nil), nil)
}

func (l *Latch) create(ctx context.Context) error {
	return l.client.transport.fetch(ctx, l.resource.request("PUT", "", object{"count": l.count}), nil)
}
