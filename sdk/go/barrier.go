package quorate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// A Barrier blocks its waiters while it is held.
type Barrier struct {
	client   *Client
	resource resource
}

// Barrier returns the barrier of this name. A new barrier is open.
func (c *Client) Barrier(name string) *Barrier { return &Barrier{c, resource{"barriers", name}} }

// Hold closes the barrier until any client releases it, even if this one dies.
func (b *Barrier) Hold(ctx context.Context) error {
	return b.client.call(ctx, b.resource.request("PUT", "", nil), nil)
}

// Release opens the barrier.
func (b *Barrier) Release(ctx context.Context) error {
	return b.client.call(ctx, b.resource.request("DELETE", "", nil), nil)
}

// Wait returns when the barrier is open, or with [ErrTimeout] after [Wait].
func (b *Barrier) Wait(ctx context.Context, wait ...Wait) error {
	limit := limitOf(wait...)
	ctx, cancel := b.client.waitContext(ctx, limit)
	defer cancel()
	var heldSince int64
	return limit.poll(func(wait time.Duration) (bool, error) {
		var state struct {
			Held  bool
			Since int64 `json:"create_revision"`
		}
		r := b.resource.request("GET", "?wait="+formatDuration(wait), nil)
		err := b.client.transport.fetch(ctx, r.polling(wait), &state)
		wasOpenBetweenPolls := heldSince != 0 && state.Since != heldSince
		heldSince = state.Since
		return !state.Held || wasOpenBetweenPolls, err
	})
}

// A DoubleBarrier lets a number of parties begin together and end together.
type DoubleBarrier struct{ meeting meeting }

// A Party has entered a [DoubleBarrier].
type Party interface {
	// Leave returns when all parties have left, or with [ErrTimeout] after [Wait]. The party has
	// left in any case. [ErrLost] means that the others did not wait for it.
	Leave(ctx context.Context, wait ...Wait) error
}

// DoubleBarrier returns the double barrier of this name. All parties must name the same number.
func (c *Client) DoubleBarrier(name string, parties int) *DoubleBarrier {
	return &DoubleBarrier{meeting{c, resource{"double-barriers", name}, parties}}
}

// Enter returns when all parties have entered. It withdraws with [ErrTimeout] after [Wait], and
// with [ErrLost] if its session ends.
func (b *DoubleBarrier) Enter(ctx context.Context, wait ...Wait) (Party, error) {
	limit := limitOf(wait...)
	ctx, cancel := b.meeting.client.waitContext(ctx, limit)
	defer cancel()
	party, err := b.meeting.arrive(ctx, limit, object{})
	if err != nil {
		return nil, err
	}
	return party, nil
}

// A CyclicBarrier lets a number of parties meet in each round.
type CyclicBarrier struct{ meeting meeting }

// CyclicBarrier returns the cyclic barrier of this name. All parties must name the same number.
func (c *Client) CyclicBarrier(name string, parties int) *CyclicBarrier {
	return &CyclicBarrier{meeting{c, resource{"cyclic-barriers", name}, parties}}
}

// Wait returns when all parties of this round have arrived. It withdraws with [ErrTimeout] after
// [Wait], and with [ErrLost] if its session ends.
func (b *CyclicBarrier) Wait(ctx context.Context, wait ...Wait) error {
	m := b.meeting
	limit := limitOf(wait...)
	ctx, cancel := m.client.waitContext(ctx, limit)
	defer cancel()
	// With the generation, a retry cannot count as an arrival in the next round.
	var state struct{ Generation int64 }
	if err := m.client.transport.fetch(ctx, m.resource.request("GET", "", nil), &state); err != nil {
		return err
	}
	party, err := m.arrive(ctx, limit, object{"generation": state.Generation})
	if err == nil {
		party.session.end(errUnused)
	}
	return err
}

// A meeting is a barrier that counts parties.
type meeting struct {
	client   *Client
	resource resource
	parties  int
}

// A party has a session of its own. Its end withdraws the party, which no late request undoes.
type party struct {
	meeting
	session    *session
	generation int64
}

func (m meeting) arrive(ctx context.Context, limit waitLimit, body object) (*party, error) {
	// Otherwise a caller that tries again could meet its own abandoned party.
	if err := m.client.withdrawals.wait(ctx); err != nil {
		return nil, err
	}
	s := m.client.newSession()
	body["parties"] = m.parties
	var state struct{ Generation int64 }
	err := limit.poll(func(wait time.Duration) (bool, error) {
		body["wait"] = formatDuration(wait)
		response, err := s.do(ctx, m.resource.request("PUT", "/parties/"+s.id, body).polling(wait))
		if err != nil {
			return false, err
		}
		return response.Status != http.StatusAccepted, response.Decode(&state)
	})
	if err != nil {
		s.discard(ctx)
		return nil, err
	}
	return &party{m, s, state.Generation}, nil
}

func (p *party) Leave(ctx context.Context, wait ...Wait) error {
	if errors.Is(context.Cause(p.session.ctx), errUnused) {
		return invalid("the party has left %s before", p.resource)
	}
	defer p.session.end(errUnused)
	limit := limitOf(wait...)
	ctx, cancel := p.client.waitContext(ctx, limit)
	defer cancel()
	return limit.poll(func(wait time.Duration) (bool, error) {
		suffix := fmt.Sprintf("/parties/%s?generation=%d&wait=%s", p.session.id, p.generation, formatDuration(wait))
		response, err := p.session.do(ctx, p.resource.request("DELETE", suffix, nil).polling(wait))
		return err == nil && response.Status != http.StatusAccepted, err
	})
}
