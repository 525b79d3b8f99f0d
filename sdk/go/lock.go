package quorate

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"
)

// LockOption is an option for acquiring a lock: [Wait], [HoldAtMost], or [Meta].
type LockOption interface{ applyToLock(*lockOptions) }

type lockOptions struct {
	limit      waitLimit
	holdAtMost time.Duration
	meta       map[string]any
}

type lockOption func(*lockOptions)

func (f lockOption) applyToLock(o *lockOptions) { f(o) }

func (w Wait) applyToLock(o *lockOptions) { o.limit = limitOf(w) }

func newLockOptions(options []LockOption) (o lockOptions) {
	for _, option := range options {
		option.applyToLock(&o)
	}
	return o
}

// HoldAtMost limits how long the lock can be held, so that a hung job can't keep it forever. When
// the limit is reached, the lock is lost and the holder's context is canceled. The holder then has
// a third of the TTL to stop. The next waiter gets the lock when the holder releases it or that
// time is up, whichever comes first.
func HoldAtMost(limit time.Duration) LockOption {
	return lockOption(func(o *lockOptions) { o.holdAtMost = limit })
}

// Meta attaches metadata that other clients see alongside the holder.
func Meta(meta map[string]any) LockOption {
	return lockOption(func(o *lockOptions) { o.meta = meta })
}

// Lock blocks until it acquires the named lock. If you pass [Wait] and the lock doesn't become free
// in time, it returns [ErrHeld].
//
// Callers that share a client exclude each other too. They join the cluster's queue one at a time,
// so clients take turns, and each client serves its own callers in order.
//
// Locks aren't reentrant. A holder that tries to acquire its lock again will block on itself, even
// if it passes [Handle.Context]. The client logs a warning when a caller has waited a third of the
// TTL for a lock that the same client holds.
func (c *Client) Lock(ctx context.Context, name string, options ...LockOption) (Held, error) {
	return c.acquire(ctx, lockSpec(name), newLockOptions(options))
}

func lockSpec(name string) claimSpec {
	return claimSpec{resource: resource{"locks", name}, body: object{}}
}

// TryLock acquires the named lock only if it's free. If the lock is held, ok is false and err is
// nil.
func (c *Client) TryLock(ctx context.Context, name string, options ...LockOption) (held Held, ok bool, err error) {
	held, err = c.Lock(ctx, name, append(slices.Clip(options), Wait(0))...)
	if errors.Is(err, ErrHeld) {
		return nil, false, nil
	}
	return held, err == nil, err
}

// Locks is like [Client.Lock], but acquires several locks.
//
// It acquires them one at a time in byte order of their names, as every SDK does, so two calls
// can't deadlock with each other. If any step fails, it releases the locks it has already acquired.
//
// [Wait] applies to the call as a whole, and [HoldAtMost] is measured from when the last lock is
// granted.
func (c *Client) Locks(ctx context.Context, names []string, options ...LockOption) (HeldLocks, error) {
	if len(names) == 0 {
		return nil, invalid("at least one lock name is required")
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	o := newLockOptions(options)
	waiting, cancel := c.waitContext(ctx, o.limit)
	defer cancel()
	for {
		var taken claims
		for _, name := range names {
			claim, err := c.claim(waiting, lockSpec(name), o)
			if err != nil {
				taken.release(waiting)
				return nil, err
			}
			taken = append(taken, claim)
		}
		if taken.check() == nil {
			return heldLocks{newHandle(ctx, o.holdAtMost, taken...)}, nil
		}
		// We lost an earlier lock while waiting for a later one. Reacquiring just that lock would
		// break the ordering that prevents deadlocks, so start over.
		taken.release(waiting)
	}
}

// RWLock is a lock that can be held by any number of readers or by a single writer.
type RWLock remote

// RWLock returns the read-write lock with the given name.
func (c *Client) RWLock(name string) *RWLock { return &RWLock{c, resource{"rw-locks", name}} }

// Read is like [Client.Lock], but shares the lock with other readers. As with [sync.RWMutex], a
// recursive read deadlocks if a writer has joined the queue in between.
func (l *RWLock) Read(ctx context.Context, options ...LockOption) (Held, error) {
	spec := claimSpec{resource: l.resource, body: object{"mode": "shared"}}
	return l.client.acquire(ctx, spec, newLockOptions(options))
}

// Write is like [Client.Lock], and excludes both readers and other writers.
func (l *RWLock) Write(ctx context.Context, options ...LockOption) (Held, error) {
	spec := claimSpec{resource: l.resource, body: object{"mode": "exclusive"}}
	return l.client.acquire(ctx, spec, newLockOptions(options))
}

// Semaphore shares a limited number of permits among clients.
type Semaphore struct {
	client   *Client
	resource resource
	limit    int
}

// Semaphore returns the semaphore with the given name. The client declares the limit the first time
// it's used, and it then applies to every client unless an operator has overridden it.
func (c *Client) Semaphore(name string, limit int) *Semaphore {
	return &Semaphore{client: c, resource: resource{"semaphores", name}, limit: limit}
}

// Acquire is like [Client.Lock], but acquires the given number of permits, which must be between 1
// and the semaphore's limit.
func (s *Semaphore) Acquire(ctx context.Context, permits int, options ...LockOption) (Held, error) {
	spec := claimSpec{resource: s.resource, body: object{"permits": permits}, semaphore: s}
	return s.client.acquire(ctx, spec, newLockOptions(options))
}

func (s *Semaphore) isDeclared() bool {
	limit, _ := s.client.declaredLimits.Load(s.resource)
	return limit == s.limit
}

func (s *Semaphore) declare(ctx context.Context) error {
	err := s.client.transport.fetch(ctx, s.resource.request("PUT", "", object{"declared_limit": s.limit}), nil)
	if status := problemIn(err).Status; status == http.StatusBadRequest || status == http.StatusForbidden {
		// The member runs 0.1, or we may use the semaphore but not change it.
		err = s.create(ctx)
	}
	if err == nil {
		s.client.declaredLimits.Store(s.resource, s.limit)
	}
	return err
}

func (s *Semaphore) create(ctx context.Context) error {
	r := s.resource.request("PUT", "", object{"limit": s.limit})
	r.header = http.Header{"If-None-Match": {"*"}}
	err := s.client.transport.fetch(ctx, r, nil)
	if problemIn(err).Code == "version-conflict" {
		return nil
	}
	return err
}
