package quorate

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A Held is a lock, a permit or a leadership that this client has. It is the only owner: any
// goroutine may use or release it, and no goroutine gets the lock again before that.
type Held interface {
	Handle
	Fencer

	// Token returns the fencing token, which rises with each holder. Let your database refuse a
	// lower one: nothing else helps if the process pauses between a check and a write.
	Token() int64
}

// HeldLocks are the locks of [Client.Locks]. The loss of one ends the context, and the others stay
// held until the release.
type HeldLocks interface {
	Handle

	// Tokens returns the fencing token of each lock, by its name. See [Held].
	Tokens() map[string]int64

	// Get returns one of the locks for [FencedBy], or nil for another name.
	Get(name string) Fencer
}

// A Handle has what [Held] and [HeldLocks] share. It is safe for concurrent use.
type Handle interface {
	// Context returns the context for the protected work. It ends with the cause [ErrLost] before
	// another client can hold the lock, unless an operator breaks the lock. It also ends with
	// Release, and with the context of the call that acquired it, which releases nothing.
	//
	// It gives no right to the lock: a call with this context waits for it like any other.
	Context() context.Context

	// Check returns [ErrLost] after a loss or a release. It sends no request, and is right even
	// directly after a pause of the process.
	Check() error

	// Release lets the next caller in. It returns [ErrLost] if the lock was lost before. It waits
	// up to a second for a member, and then continues in the background. Further calls do nothing.
	// Call it after a loss too, or the next holder may wait until the TTL is over.
	Release() error
}

// A Fencer is a lock or a leadership that can guard a write. See [FencedBy].
type Fencer interface {
	// Fence returns the value for the header If-Lock. It is empty for semaphores and read-write locks.
	Fence() string
}

var (
	errReleased    = lost("it was released")
	errHeldTooLong = lost("HoldAtMost is over")
)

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

// claims are the granted claims of one handle.
type claims []*claim

// forEach calls do with the client's mutex locked.
func (all claims) forEach(do func(*claim)) {
	for _, claim := range all {
		claim.session.locked(func() { do(claim) })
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

// release waits briefly for the members, unless ctx ends.
func (all claims) release(ctx context.Context) {
	all.forEach((*claim).dismissHolderLocked)
	end := time.Now().Add(releaseWait)
	for _, claim := range all {
		sleep(ctx, time.Until(end), claim.released)
	}
}

type handle struct {
	claims     claims
	ctx        context.Context
	cancel     context.CancelCauseFunc
	limit      *time.Timer // of HoldAtMost
	once       sync.Once
	isReleased atomic.Bool
	outcome    error // of Release
}

func newHandle(caller context.Context, holdAtMost time.Duration, all ...*claim) *handle {
	h := &handle{claims: all}
	h.ctx, h.cancel = context.WithCancelCause(context.WithValue(caller, holderKey{}, true))
	h.claims.forEach(func(c *claim) {
		c.onLoss = h.cancel
		if c.loss != nil {
			h.cancel(c.loss)
		}
	})
	if holdAtMost > 0 {
		h.limit = time.AfterFunc(holdAtMost, h.expire)
	}
	return h
}

// expire tells the holder to stop, and gives it as much time for that as a missed deadline does.
func (h *handle) expire() {
	h.claims.forEach(func(c *claim) { c.signalLossLocked(errHeldTooLong) })
	time.AfterFunc(h.claims[0].session.currentLease().timeToStop(), func() {
		h.claims.forEach((*claim).dismissHolderLocked)
	})
}

func (h *handle) Context() context.Context { return h.ctx }

func (h *handle) Check() error {
	if h.isReleased.Load() {
		return errReleased
	}
	return h.claims.check()
}

func (h *handle) Release() error {
	h.once.Do(func() {
		if h.limit != nil {
			h.limit.Stop()
		}
		h.outcome = h.claims.check()
		h.isReleased.Store(true)
		h.cancel(h.outcome)
		h.claims.release(context.Background())
	})
	return h.outcome
}
