package quorate

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// Held is a lock, permit, or leadership that this client holds.
//
// The Held value is the sole owner. Any goroutine may use or release it, but no goroutine can
// acquire the lock again until it has been released.
type Held interface {
	Handle
	Fencer

	// Token returns the fencing token, which increases with each new holder.
	//
	// Have your database reject writes that carry a lower token than it has already seen. Nothing
	// else protects you if the process pauses between checking the lock and writing.
	Token() int64
}

// HeldLocks is a set of locks acquired by [Client.Locks]. If any of them is lost, the handle's
// context is canceled, but the other locks stay held until you release them.
type HeldLocks interface {
	Handle

	// Tokens returns each lock's fencing token, keyed by lock name. See [Held] for how to use them.
	Tokens() map[string]int64

	// Get returns a single lock to pass to [FencedBy], or nil if the set has no lock with that
	// name.
	Get(name string) Fencer
}

// Handle has the methods that [Held] and [HeldLocks] share. They are safe for concurrent use.
type Handle interface {
	// Context returns the context to use for work done under the lock.
	//
	// The context is canceled with the cause [ErrLost] before any other client can hold the lock,
	// unless an operator forcibly breaks the lock. It's canceled with the same cause when a drain
	// finishes or, for a leader, as soon as the drain starts.
	//
	// Calling Release also cancels it. So does canceling the context you passed when acquiring the
	// lock, but that doesn't release the lock.
	//
	// The context doesn't carry ownership, so a call that uses it to acquire the lock will wait
	// like any other.
	Context() context.Context

	// Check returns [ErrLost] if the lock has been released, or if it has been lost or drained as
	// described for Context. It doesn't send a request, and it's accurate even right after a
	// process pause.
	Check() error

	// Release releases the lock so that the next waiter can acquire it. It waits up to one second
	// for a member to respond and then finishes in the background. It returns [ErrLost] if the lock
	// was already lost. Calling it again has no effect.
	//
	// You must call Release even after losing the lock, or the next holder may have to wait out the
	// TTL.
	Release() error
}

// Fencer is a lock or leadership that can guard a write. See [FencedBy].
type Fencer interface {
	// Fence returns the value for the If-Lock header. It's empty for semaphores and read-write
	// locks.
	Fence() string
}

var errReleased = lost("already released")

type held struct {
	*handle
	*claim
}

type heldLocks struct{ *handle }

func (h heldLocks) Tokens() map[string]int64 {
	tokens := map[string]int64{}
	for _, claim := range h.claims {
		tokens[claim.resource.name] = claim.Token()
	}
	return tokens
}

func (h heldLocks) Get(name string) Fencer {
	for _, claim := range h.claims {
		if claim.resource.name == name {
			return claim
		}
	}
	return nil
}

// claims holds the granted claims that belong to one handle.
type claims []*claim

func (all claims) dismissHolder() {
	for _, claim := range all {
		claim.session.locked(claim.dismissHolderLocked)
	}
}

func (all claims) check() error {
	for _, claim := range all {
		if err := claim.check(); err != nil {
			return err
		}
	}
	return nil
}

// release releases the claims and waits briefly for the members to confirm. It stops waiting if ctx
// is done.
func (all claims) release(ctx context.Context) {
	all.dismissHolder()
	end := time.Now().Add(releaseWait)
	for _, claim := range all {
		sleep(ctx, time.Until(end), claim.released)
	}
}

type handle struct {
	holder  *holder
	claims  claims
	scope   context.Context
	release func() error // later calls return the first result
	revoke  func(error)  // signals the holder, and releases the claims if it doesn't stop in time
}

func newHandle(caller context.Context, holdAtMost time.Duration, all ...*claim) *handle {
	first := all[0]
	holder := first.session.newHolder(caller, first.resource, nil)
	h := &handle{holder: holder, claims: all, scope: cmp.Or(first.scope, context.Background())}
	h.release = sync.OnceValue(func() error {
		loss := h.claims.check()
		holder.noteStop(loss)
		h.claims.release(context.Background())
		return loss
	})
	holder.when(h.scope, holder.signal)
	// If any one claim is lost, the whole handle is lost.
	h.revoke = holder.revoker(first.lose, h.claims.dismissHolder)
	holder.limit(holdAtMost, h.revoke)
	for _, claim := range all {
		holder.when(claim.valid, holder.signal)
	}
	return h
}

func (h *handle) Context() context.Context { return h.holder.ctx }

func (h *handle) Check() error { return cmp.Or(h.claims.check(), lossOf(h.scope)) }

func (h *handle) Release() error { return h.release() }
