package quorate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A Held is a lock, a permit or a leadership that this client has. It is safe for concurrent use.
type Held interface {
	// Token returns the fencing token, which rises with each holder. Let your database refuse a
	// lower one: nothing else helps if the process pauses between a check and a write.
	Token() int64

	// Context returns the context for the protected work. It ends with the cause [ErrLost] before
	// another client can hold the lock, unless an operator breaks the lock. It also ends with
	// Release, and with the context of the call that acquired it, which releases nothing.
	Context() context.Context

	// Check returns [ErrLost] after a loss or a release. It sends no request, and is right even
	// directly after a pause of the process.
	Check() error

	// OnReleaseRequest sets the function that runs, in its own goroutine, when someone asks the
	// holder to release. The holder may ignore that.
	OnReleaseRequest(func(reason string))

	// Fence returns the value for the header If-Lock. See [FencedBy]. It is empty for semaphores
	// and read-write locks.
	Fence() string

	// Release lets the next caller in. It returns [ErrLost] if the lock was lost before. It waits
	// up to a second for a member, and then continues in the background. Further calls do nothing.
	// Call it after a loss too, or the next holder may wait until the TTL is over.
	Release() error
}

// A grant is a claim that holds. Reentrant calls share it.
type grant struct {
	*claim
	holds  atomic.Int32
	unused chan struct{} // receives at the last release
}

// grantKey finds the caller's own grant in its context.
type grantKey struct {
	client   *Client
	resource resource
}

type held struct {
	grant      *grant
	ctx        context.Context
	cancel     context.CancelCauseFunc
	once       sync.Once
	isReleased atomic.Bool
	outcome    error // of Release
}

func newHeld(caller context.Context, claim *claim, o lockOptions) *held {
	client := claim.session.client
	g := &grant{claim: claim, unused: make(chan struct{}, 1)}
	g.holds.Store(1)
	for _, r := range claim.resources() {
		caller = context.WithValue(caller, grantKey{client, r}, g)
	}
	h := &held{grant: g}
	h.ctx, h.cancel = context.WithCancelCause(context.WithValue(caller, drainedKey{}, true))
	context.AfterFunc(claim.ctx, func() {
		loss := g.loss()
		h.cancel(loss)
		if loss != nil {
			client.observer.logger.Warn("quorate: lock lost", "resource", claim.resource.String(), "reason", loss)
		}
		if claim.session.hasMissedDeadline() {
			// The holder may still be at work, so it keeps its gates and its use of the session.
			select {
			case <-g.unused:
			case <-claim.session.inUse.Done():
			}
		}
		claim.release(caller)
	})
	if o.holdAtMost > 0 {
		timer := time.AfterFunc(o.holdAtMost, func() { claim.end(lost("HoldAtMost is over")) })
		context.AfterFunc(claim.ctx, func() { timer.Stop() })
	}
	return h
}

// reenter handles a caller whose context shows that it holds the resource. Else it returns nil.
func (c *Client) reenter(ctx context.Context, spec claimSpec, o lockOptions) (Held, error) {
	for _, r := range spec.resources() {
		g, _ := ctx.Value(grantKey{c, r}).(*grant)
		if g == nil || g.ctx.Err() != nil || r.kind == "semaphores" {
			continue
		}
		isSame := g.resource == spec.resource && g.body["mode"] == spec.body["mode"]
		if !isSame || !o.isReentrant && spec.body["mode"] != "shared" {
			return nil, invalid("the caller holds %s, and would wait for itself", r)
		}
		if g.holds.Add(1) == 1 {
			return nil, errReleased
		}
		h := &held{grant: g}
		h.ctx, h.cancel = context.WithCancelCause(ctx)
		stop := context.AfterFunc(g.ctx, func() { h.cancel(g.loss()) })
		context.AfterFunc(h.ctx, func() { stop() })
		return h, nil
	}
	return nil, nil
}

var errReleased = lost("it was released")

// loss returns nil while the grant holds, and after its release.
func (g *grant) loss() error {
	cause := context.Cause(g.ctx)
	if cause == nil {
		cause = g.session.check()
	}
	switch {
	case cause == nil || cause == context.Canceled:
		return nil
	case errors.Is(cause, ErrLost):
		return cause
	default:
		return fmt.Errorf("%w: %w", ErrLost, cause)
	}
}

func (h *held) Token() int64 { return h.grant.token }

func (h *held) Context() context.Context { return h.ctx }

func (h *held) Check() error {
	if h.isReleased.Load() {
		return errReleased
	}
	return h.grant.loss()
}

func (h *held) OnReleaseRequest(callback func(reason string)) {
	claim := h.grant.claim
	claim.session.locked(func() {
		claim.onReleaseRequest = callback
		if claim.releaseRequest != nil {
			claim.noteReleaseRequestLocked(*claim.releaseRequest)
		}
	})
}

func (h *held) Fence() string {
	var items []string
	for _, r := range h.grant.exclusive {
		item := fmt.Sprintf("%%%q;ns=%q;token=%d", escape(r.name), h.grant.namespace, h.Token())
		if h.grant.isElection() {
			item += `;kind="election"`
		}
		items = append(items, item)
	}
	return strings.Join(items, ", ")
}

func (h *held) Release() error {
	h.once.Do(func() {
		h.outcome = h.grant.loss()
		h.isReleased.Store(true)
		h.cancel(h.outcome)
		if h.grant.holds.Add(-1) == 0 {
			h.grant.end(nil)
			notify(h.grant.unused)
			sleep(context.Background(), releaseWait, h.grant.released)
		}
	})
	return h.outcome
}
