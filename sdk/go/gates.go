package quorate

import (
	"context"
	"sync"
	"time"
)

// permits is a local semaphore. It's FIFO because Go serves a channel's senders in the order they
// arrive.
type permits chan struct{}

func (p permits) acquire(ctx context.Context) error {
	select {
	case p <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p permits) release() { <-p }

// gates keeps a local queue for each resource, so that only one of the client's callers waits on
// the cluster at a time. Otherwise, one contended lock could use up all of the session's keys.
//
// A gate is just a throttle. The cluster enforces mutual exclusion, so it's safe for callers to
// bypass the gate.
type gates struct {
	mu    sync.Mutex
	inUse map[resource]*gate
}

type gate struct {
	permit  permits
	callers int // the gate is removed at 0
}

// enter waits until the caller is through the gate, or bypasses the gate if the limit elapses or
// ctx is done. The caller must call leave in either case.
func (g *gates) enter(ctx context.Context, r resource, limit waitLimit) (leave func()) {
	if limit.remaining() == 0 {
		return func() {}
	}
	entry := g.join(r)
	if !entry.pass(ctx, limit) {
		return func() { g.quit(r, entry) }
	}
	return func() {
		entry.permit.release()
		g.quit(r, entry)
	}
}

// pass reports whether it got the permit before the limit elapsed or ctx was done.
func (g *gate) pass(ctx context.Context, limit waitLimit) bool {
	var elapsed <-chan time.Time
	if !limit.end.IsZero() {
		elapsed = time.After(limit.remaining())
	}
	select {
	case g.permit <- struct{}{}:
		return true
	case <-elapsed:
	case <-ctx.Done():
	}
	return false
}

func (g *gates) join(r resource) *gate {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inUse == nil {
		g.inUse = map[resource]*gate{}
	}
	if g.inUse[r] == nil {
		g.inUse[r] = &gate{permit: make(permits, 1)}
	}
	g.inUse[r].callers++
	return g.inUse[r]
}

func (g *gates) quit(r resource, entry *gate) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if entry.callers--; entry.callers == 0 {
		delete(g.inUse, r)
	}
}
