package quorate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// A Barrier opens a round once enough named parties have arrived in it. Rounds are numbered from 1
// and stay open, so include the run or schema version in the barrier's name.
//
// Besides the usual errors, its methods can return a [*Problem] with one of these codes:
//
//   - "barrier-broken": the barrier was aborted before the round opened.
//   - "barrier-full": the barrier already has all of its parties.
//   - "barrier-mismatch": the count is wrong, or the party skipped a round or went back.
//   - "barrier-not-found": the barrier expired or was deleted during the wait.
type Barrier struct {
	client   *Client
	resource resource
	ttl      string // empty if the barrier shouldn't expire
}

// A BarrierOption configures [Client.Barrier].
type BarrierOption func(*Barrier)

// BarrierTTL makes the barrier expire this long after it's created. It only applies if an arrival
// or an abort through this handle creates the barrier. By default, barriers never expire.
func BarrierTTL(ttl time.Duration) BarrierOption {
	return func(b *Barrier) { b.ttl = formatDuration(ttl) }
}

// A BarrierWaitOption is either a [Wait] or a [Round].
type BarrierWaitOption interface{ applyToBarrierWait(*barrierWait) }

type barrierWait struct {
	round          int
	limit          waitLimit
	createRevision int64 // 0 until we've seen the barrier
}

type roundOption int

func (r roundOption) applyToBarrierWait(o *barrierWait) { o.round = int(r) }

func (w Wait) applyToBarrierWait(o *barrierWait) { o.limit = limitOf(w) }

// Round selects the round that [Barrier.Wait] waits for. The default is 1.
func Round(round int) BarrierWaitOption { return roundOption(round) }

// Barrier returns a handle to the named barrier, which doesn't have to exist yet.
func (c *Client) Barrier(name string, options ...BarrierOption) *Barrier {
	b := applyOptions(Barrier{client: c, resource: resource{"barriers", name}}, options)
	return &b
}

// Arrive records a party's arrival in round 1 without waiting for the others. Every party must pass
// the same count (at most 4,000). Each party counts only once, so give it a unique name that stays
// the same across restarts.
func (b *Barrier) Arrive(ctx context.Context, party string, count int) error {
	return b.client.call(ctx, b.arrival(party, count, 1), nil)
}

// Wait blocks until round 1, or the given [Round], has opened. The caller doesn't have to be a
// party, and a barrier that doesn't exist yet counts as closed. There's no time limit unless you
// pass a [Wait], in which case the error is [ErrTimeout].
func (b *Barrier) Wait(ctx context.Context, options ...BarrierWaitOption) error {
	w := barrierWait{round: 1}
	for _, option := range options {
		option.applyToBarrierWait(&w)
	}
	ctx, cancel := b.client.waitContext(ctx, w.limit)
	defer cancel()
	return b.poll(ctx, w)
}

// ArriveAndWait records a party's arrival in a round, like [Barrier.Arrive], and blocks until that
// round opens. A party that restarts can safely repeat its latest round.
//
// The wait is required because a timeout is the only way to notice that another party has died. The
// arrival still counts after [ErrTimeout], so you can either call again or [Barrier.Abort].
func (b *Barrier) ArriveAndWait(ctx context.Context, party string, count, round int, wait time.Duration) error {
	limit := limitOf(Wait(wait))
	ctx, cancel := b.client.waitContext(ctx, limit)
	defer cancel()
	var state struct {
		Open           bool
		CreateRevision int64 `json:"create_revision"`
	}
	err := b.client.transport.fetch(ctx, b.arrival(party, count, round), &state)
	if err != nil || state.Open {
		return err
	}
	err = b.poll(ctx, barrierWait{round, limit, state.CreateRevision})
	if errors.Is(err, ErrTimeout) {
		return fmt.Errorf("%w; your arrival still counts", err)
	}
	return err
}

// Abort permanently breaks every round that hasn't opened yet, so its waiters fail immediately.
func (b *Barrier) Abort(ctx context.Context, reason string) error {
	return b.client.call(ctx, b.resource.request("POST", "/abort", b.withTTL(object{"reason": reason})), nil)
}

// poll waits for a round to open. Every request carries the first create revision we saw, so the
// server can tell if the barrier was deleted between polls. If we don't have one yet, the first
// request doesn't wait, which lets us learn it right away.
func (b *Barrier) poll(ctx context.Context, w barrierWait) error {
	var wait time.Duration
	if w.createRevision != 0 {
		wait = min(w.limit.remaining(), maxPoll)
	}
	for {
		query := fmt.Sprintf("?round=%d&wait=%s", w.round, formatDuration(wait))
		if w.createRevision != 0 {
			query += fmt.Sprintf("&create_revision=%d", w.createRevision)
		}
		r := b.resource.request("GET", query, nil)
		r.poll = wait
		err := b.client.transport.fetch(ctx, r, nil)
		problem := problemIn(err)
		if problem.Code != "wait-timeout" {
			return err
		}
		if wait = min(w.limit.remaining(), maxPoll); wait == 0 {
			return fmt.Errorf("%w: %s", ErrTimeout, problem.Detail)
		}
		w.createRevision = cmp.Or(w.createRevision, problem.createRevision)
	}
}

func (b *Barrier) arrival(party string, count, round int) request {
	r := b.resource.request("PUT", "/parties/"+escape(party), b.withTTL(object{"count": count, "round": round}))
	r.err = cmp.Or(r.err, resource{"parties", party}.validate())
	return r
}

func (b *Barrier) withTTL(body object) object {
	if b.ttl != "" {
		body["ttl"] = b.ttl
	}
	return body
}
