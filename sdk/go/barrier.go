package quorate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// Barrier lets named parties wait for each other. A round opens once enough parties have arrived.
// Rounds are numbered from 1 and stay open, so include something like the run or the schema version
// in the barrier's name.
//
// In addition to the usual errors, its methods may return a [*Problem] with one of these codes:
//
//   - "barrier-broken": The barrier was aborted.
//   - "barrier-full": All of the parties are already present.
//   - "barrier-mismatch": The count is wrong, or the party skipped a round or went back to an earlier
//     one.
//   - "barrier-not-found": The barrier expired or was deleted during the wait.
type Barrier struct {
	client   *Client
	resource resource
	ttl      string // empty if it never expires
}

// BarrierOption is an option for [Client.Barrier].
type BarrierOption func(*Barrier)

// BarrierTTL makes the barrier expire ttl after it's created. It only takes effect if the barrier
// is created by an arrival or abort through this handle. By default, a barrier never expires.
func BarrierTTL(ttl time.Duration) BarrierOption {
	return func(b *Barrier) { b.ttl = formatDuration(ttl) }
}

// BarrierWaitOption is either a [Wait] or a [Round].
type BarrierWaitOption interface{ applyToBarrierWait(*barrierWait) }

type barrierWait struct {
	round          *int // nil if the caller didn't name one
	limit          waitLimit
	createRevision int64 // 0 until we've seen the barrier
}

type roundOption int

func (r roundOption) applyToBarrierWait(o *barrierWait) { o.round = (*int)(&r) }

func (w Wait) applyToBarrierWait(o *barrierWait) { o.limit = limitOf(w) }

// Round sets the round that [Barrier.Wait] waits for.
func Round(round int) BarrierWaitOption { return roundOption(round) }

// Barrier returns a handle to the named barrier, which doesn't have to exist yet.
func (c *Client) Barrier(name string, options ...BarrierOption) *Barrier {
	b := applyOptions(Barrier{client: c, resource: resource{"barriers", name}}, options)
	return &b
}

// Arrive records a party's arrival in round 1, without waiting for the round to open. All parties
// must pass the same count, which can be at most 4,000. Each party is only counted once, so give it
// a unique name that stays the same across restarts.
func (b *Barrier) Arrive(ctx context.Context, party string, count int) error {
	return b.client.call(ctx, b.arrival(party, count, 1), nil)
}

// Wait blocks until round 1, or the given [Round], is open. Without a [Round], it fails if the
// barrier was aborted, even after round 1. The caller doesn't have to be one of the parties, and a
// barrier that doesn't exist yet counts as closed.
//
// There is no time limit unless you pass a [Wait], in which case the method returns [ErrTimeout]
// once the limit is reached.
func (b *Barrier) Wait(ctx context.Context, options ...BarrierWaitOption) error {
	var w barrierWait
	for _, option := range options {
		option.applyToBarrierWait(&w)
	}
	ctx, cancel := b.client.waitContext(ctx, w.limit)
	defer cancel()
	return b.poll(ctx, w)
}

// ArriveAndWait arrives in the given round, like [Barrier.Arrive], and blocks until that round
// opens. A party that restarts can safely repeat its latest round.
//
// The wait limit is required because a timeout is the only way to detect a dead party. The arrival
// still counts after [ErrTimeout], so either call ArriveAndWait again or call [Barrier.Abort].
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
	err = b.poll(ctx, barrierWait{&round, limit, state.CreateRevision})
	if errors.Is(err, ErrTimeout) {
		return fmt.Errorf("%w; your arrival still counts", err)
	}
	return err
}

// Abort permanently breaks every round that hasn't opened yet. Anyone waiting for those rounds
// fails immediately.
func (b *Barrier) Abort(ctx context.Context, reason string) error {
	return b.client.call(ctx, b.resource.request("POST", "/abort", b.withTTL(object{"reason": reason})), nil)
}

// poll waits for a round to open. Each request carries the first create revision we saw, so that
// the server can detect a deletion between polls. If we don't know the revision yet, the first
// request uses a zero wait to get it immediately.
func (b *Barrier) poll(ctx context.Context, w barrierWait) error {
	for isFirst := true; ; isFirst = false {
		r := b.pollRequest(w, 0)
		if !isFirst || w.createRevision != 0 {
			// A retry only waits for the time that's left.
			r.update = func(r *request) {
				next := b.pollRequest(w, min(w.limit.remaining(), maxPoll))
				r.path, r.poll = next.path, next.poll
			}
		}
		err := b.client.transport.fetch(ctx, r, nil)
		problem := problemIn(err)
		if problem.Code != "wait-timeout" {
			return err
		}
		if w.limit.remaining() == 0 {
			return fmt.Errorf("%w: %s", ErrTimeout, problem.Detail)
		}
		w.createRevision = cmp.Or(w.createRevision, problem.createRevision)
	}
}

func (b *Barrier) pollRequest(w barrierWait, wait time.Duration) request {
	query := "?wait=" + formatDuration(wait)
	if w.round != nil {
		query += fmt.Sprintf("&round=%d", *w.round)
	}
	if w.createRevision != 0 {
		query += fmt.Sprintf("&create_revision=%d", w.createRevision)
	}
	r := b.resource.request("GET", query, nil)
	r.poll = wait
	return r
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
