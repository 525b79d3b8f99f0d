package quorate

import (
	"context"
	"errors"
)

// TimeZone sets the time zone for [Client.Every], such as "Europe/Berlin". The default is UTC.
func TimeZone(name string) WorkOption { return func(o *workOptions) { o.timeZone = name } }

// Every runs a job on a cron schedule, once per tick across all the clients that use the same name.
// Ticks are processed like messages in [Queue.Work]. The schedule persists after the client is
// gone, and ctx only applies to this call.
//
// An invalid cron expression results in a [*Problem]. During an outage, Every returns after 3
// seconds and stores the schedule in the background.
func (c *Client) Every(ctx context.Context, name, cron string, handler Handler, options ...WorkOption) (Worker, error) {
	o := applyOptions(workOptions{workers: 1, maxAttempts: 20, timeZone: "UTC"}, options)
	w, err := newWorker(c.Queue(name), handler, o)
	if err != nil {
		return nil, err
	}
	// Background retries reuse the idempotency key, so they can't overwrite a newer schedule.
	r := resource{"schedules", name}.request("PUT", "", object{"cron": cron, "time_zone": o.timeZone}).withIdempotencyKey()
	store := func(ctx context.Context) error { return c.call(ctx, r, nil) }
	ctx, cancel := context.WithTimeoutCause(ctx, briefWait, ErrUnavailable)
	defer cancel()
	if err := store(ctx); errors.Is(err, ErrUnavailable) {
		w.report(err)
		w.prepare = store
	} else if err != nil {
		return nil, err
	}
	w.start()
	return w, nil
}
