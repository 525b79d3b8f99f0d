package quorate

import (
	"context"
	"sync"
	"time"
)

// permits is a local semaphore. Go serves the senders of a channel in the order of their arrival.
type permits chan struct{}

func (p permits) acquire(ctx context.Context) error {
	select {
	case p <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// acquireWithin takes a free permit even if the limit has passed. Else it returns ErrTimeout then.
func (p permits) acquireWithin(ctx context.Context, limit waitLimit) error {
	select {
	case p <- struct{}{}:
		return nil
	default:
	}
	ctx, cancel := context.WithDeadlineCause(ctx, time.Now().Add(limit.remaining()), ErrTimeout)
	defer cancel()
	return p.acquire(ctx)
}

func (p permits) release() { <-p }

// gates queue the callers of one client for each resource. So only one of them waits at the
// members, and they need no session each.
type gates struct {
	mu    sync.Mutex
	inUse map[resource]*gate
}

type gate struct {
	permit  permits
	callers int
}

// enter waits for the gate of a resource. It returns ErrTimeout at the limit.
func (g *gates) enter(ctx context.Context, r resource, limit waitLimit) (leave func(), err error) {
	permit := g.count(r, +1)
	if err := permit.acquireWithin(ctx, limit); err != nil {
		g.count(r, -1)
		return nil, err
	}
	return func() {
		permit.release()
		g.count(r, -1)
	}, nil
}

// count changes the number of a gate's callers. A gate exists only while it has any.
func (g *gates) count(r resource, change int) permits {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inUse == nil {
		g.inUse = map[resource]*gate{}
	}
	entry := g.inUse[r]
	if entry == nil {
		entry = &gate{permit: make(permits, 1)}
		g.inUse[r] = entry
	}
	entry.callers += change
	if entry.callers == 0 {
		delete(g.inUse, r)
	}
	return entry.permit
}
