package quorate

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// A Barrier blocks its waiters while it is held.
type Barrier remote

// Barrier returns the barrier of this name. A new barrier is open.
func (c *Client) Barrier(name string) *Barrier { return &Barrier{c, resource{"barriers", name}} }

// Hold closes the barrier until any client releases it, even if this one dies.
func (b *Barrier) Hold(ctx context.Context) error {
	return b.client.call(ctx, b.resource.request("PUT", "", nil).withIdempotencyKey(), nil)
}

// Release opens the barrier.
func (b *Barrier) Release(ctx context.Context) error {
	return b.client.call(ctx, b.resource.request("DELETE", "", nil).withIdempotencyKey(), nil)
}

// Wait returns when the barrier is open, or with [ErrTimeout] after [Wait].
func (b *Barrier) Wait(ctx context.Context, wait ...Wait) error {
	return b.client.waitUntilOpen(ctx, b.resource.request("GET", "", nil), limitOf(wait...))
}

// BarrierTTL makes the members delete a latch or a cyclic barrier this long after its creation:
// quorate.BarrierTTL(24 * time.Hour). Without it, they keep it.
type BarrierTTL time.Duration

// A Latch opens for good when a number of differently named parties have counted down.
type Latch remote

// Latch returns the latch of this name. It stays open, so name it after its run.
func (c *Client) Latch(name string) *Latch { return &Latch{c, resource{"latches", name}} }

// CountDown states that a party has finished, and does not wait for the others. Each name counts
// only once, also after a restart. All parties must give the same count, up to 4,000, or the error
// is the [*Problem] "barrier-mismatch".
func (l *Latch) CountDown(ctx context.Context, count int, party string, ttl ...BarrierTTL) error {
	return l.client.call(ctx, l.resource.arrival(party, withTTL(object{"count": count}, ttl)), nil)
}

// Wait returns when the latch is open, or with [ErrTimeout] after [Wait]. A latch that does not
// exist yet is closed. The error is the [*Problem] "barrier-broken" after an abort, and
// "barrier-not-found" if the latch has expired or was deleted during the wait.
func (l *Latch) Wait(ctx context.Context, wait ...Wait) error {
	return l.client.waitUntilOpen(ctx, l.resource.request("GET", "", nil), limitOf(wait...))
}

// Abort fails all waiters for good, unless the latch is open.
func (l *Latch) Abort(ctx context.Context, reason string, ttl ...BarrierTTL) error {
	return l.client.call(ctx, l.resource.request("POST", "/abort", withTTL(object{"reason": reason}, ttl)), nil)
}

// A CyclicBarrier lets the same named parties meet, round after round.
type CyclicBarrier struct {
	client   *Client
	resource resource
	count    int
	party    string
	ttl      []BarrierTTL
}

// CyclicBarrier returns one party's handle of a cyclic barrier. Use a new name for each run, because
// a barrier remembers its rounds. All parties must give the same count, up to 4,000. The party's name
// must differ from the others, and stay the same after a restart, so that it never counts twice.
func (c *Client) CyclicBarrier(name string, count int, party string, ttl ...BarrierTTL) *CyclicBarrier {
	return &CyclicBarrier{c, resource{"cyclic-barriers", name}, count, party, ttl}
}

// Arrive states that this party has reached a round, and waits for the others. Rounds begin at 1,
// and a party may repeat its latest one, as after a restart.
//
// The wait is required, because only a timeout reveals a dead party. After [ErrTimeout] the arrival
// still counts, so call again, or abort. The error is the [*Problem] "barrier-broken" after an
// abort, "barrier-full" for a surplus party, "barrier-mismatch" for a wrong count or round, and
// "barrier-not-found" if the barrier has expired or was deleted during the wait.
func (b *CyclicBarrier) Arrive(ctx context.Context, round int, wait time.Duration) error {
	body := withTTL(object{"count": b.count, "round": round}, b.ttl)
	return b.client.waitUntilOpen(ctx, b.resource.arrival(b.party, body), limitOf(Wait(wait)))
}

// Abort breaks all unfinished rounds for good, so that the others fail at once.
func (b *CyclicBarrier) Abort(ctx context.Context, reason string) error {
	return b.client.call(ctx, b.resource.request("POST", "/abort", withTTL(object{"reason": reason}, b.ttl)), nil)
}

// A DoubleBarrier lets named parties begin together and end together. Its waits have the errors of
// [CyclicBarrier.Arrive].
type DoubleBarrier struct{ rounds *CyclicBarrier }

// DoubleBarrier returns rounds 1 and 2 of the [Client.CyclicBarrier] with these arguments.
func (c *Client) DoubleBarrier(name string, count int, party string, ttl ...BarrierTTL) *DoubleBarrier {
	return &DoubleBarrier{c.CyclicBarrier(name, count, party, ttl...)}
}

// Enter returns when all parties have entered.
func (b *DoubleBarrier) Enter(ctx context.Context, wait time.Duration) error {
	return b.rounds.Arrive(ctx, 1, wait)
}

// Leave returns when all parties have left. Do not defer it, because the others would take failed
// work for finished.
func (b *DoubleBarrier) Leave(ctx context.Context, wait time.Duration) error {
	return b.rounds.Arrive(ctx, 2, wait)
}

// Abort breaks the barrier for good, so that the others fail at once.
func (b *DoubleBarrier) Abort(ctx context.Context, reason string) error {
	return b.rounds.Abort(ctx, reason)
}

// waitUntilOpen repeats a request while the member responds with "wait-timeout". The first one does
// not wait, so that the client learns the create_revision at once. With that, a member can tell
// what has happened between two polls.
func (c *Client) waitUntilOpen(ctx context.Context, r request, limit waitLimit) error {
	ctx, cancel := c.waitContext(ctx, limit)
	defer cancel()
	path, since := r.path, ""
	for {
		r.path = path + "?wait=" + formatDuration(r.poll) + since
		err := c.transport.fetch(ctx, r, nil)
		problem := problemIn(err)
		if problem.Code != "wait-timeout" {
			return err
		}
		if r.poll = min(limit.remaining(), maxPoll); r.poll == 0 {
			return fmt.Errorf("%w: %s", ErrTimeout, problem.Detail)
		}
		if since == "" && problem.createRevision != 0 {
			since = fmt.Sprintf("&create_revision=%d", problem.createRevision)
		}
	}
}

func (r resource) arrival(party string, body object) request {
	arrival := r.request("PUT", "/parties/"+escape(party), body)
	arrival.err = cmp.Or(arrival.err, resource{"parties", party}.validate())
	return arrival
}

func withTTL(body object, ttls []BarrierTTL) object {
	for _, ttl := range ttls {
		body["ttl"] = formatDuration(time.Duration(ttl))
	}
	return body
}
