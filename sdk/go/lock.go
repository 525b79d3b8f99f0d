package quorate

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"
)

// A LockOption is a [Wait], or comes from [HoldAtMost], [Reentrant] or [Meta].
type LockOption interface{ applyToLock(*lockOptions) }

type lockOptions struct {
	limit       waitLimit
	holdAtMost  time.Duration
	isReentrant bool
	meta        map[string]any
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

// HoldAtMost makes the holder lose the lock after this time, so that a hanging job cannot keep it.
func HoldAtMost(limit time.Duration) LockOption {
	return lockOption(func(o *lockOptions) { o.holdAtMost = limit })
}

// Reentrant lets a holder take its lock again, with a context from [Held.Context]. The last
// release frees the lock. Without this option, such a call returns [ErrInvalid].
func Reentrant() LockOption {
	return lockOption(func(o *lockOptions) { o.isReentrant = true })
}

// Meta is shown to others with the holder.
func Meta(meta map[string]any) LockOption {
	return lockOption(func(o *lockOptions) { o.meta = meta })
}

// Lock waits for a lock. Clients get it in the order of their requests, and callers of one client
// exclude each other too. The error is [ErrHeld] if the lock was not free within [Wait].
func (c *Client) Lock(ctx context.Context, name string, options ...LockOption) (Held, error) {
	lock := resource{"locks", name}
	spec := claimSpec{resource: lock, body: object{}, exclusive: []resource{lock}}
	return c.acquire(ctx, spec, newLockOptions(options))
}

// TryLock takes a lock only if it is free. If it is not, ok is false and the error is nil.
func (c *Client) TryLock(ctx context.Context, name string, options ...LockOption) (held Held, ok bool, err error) {
	held, err = c.Lock(ctx, name, append(slices.Clip(options), Wait(0))...)
	if errors.Is(err, ErrHeld) {
		return nil, false, nil
	}
	return held, err == nil, err
}

// Locks is like [Client.Lock] for 1 to 64 locks. It takes all or none, so the order of the names
// cannot cause a deadlock.
func (c *Client) Locks(ctx context.Context, names []string, options ...LockOption) (Held, error) {
	if len(names) == 0 {
		return nil, invalid("a lock set needs a lock")
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	digest := sha256.Sum256([]byte(strings.Join(names, "\n")))
	spec := claimSpec{
		resource: resource{"lock-sets", hex.EncodeToString(digest[:16])},
		body:     object{"locks": names},
	}
	for _, name := range names {
		spec.exclusive = append(spec.exclusive, resource{"locks", name})
	}
	return c.acquire(ctx, spec, newLockOptions(options))
}

// An RWLock has many readers or one writer.
type RWLock struct {
	client   *Client
	resource resource
}

// RWLock returns the read-write lock of this name.
func (c *Client) RWLock(name string) *RWLock { return &RWLock{c, resource{"rw-locks", name}} }

// Read is like [Client.Lock], but shares the lock with other readers. With a context from
// [Held.Context], a reader gets it again at once.
func (l *RWLock) Read(ctx context.Context, options ...LockOption) (Held, error) {
	spec := claimSpec{resource: l.resource, body: object{"mode": "shared"}}
	return l.client.acquire(ctx, spec, newLockOptions(options))
}

// Write is like [Client.Lock], and excludes readers and writers.
func (l *RWLock) Write(ctx context.Context, options ...LockOption) (Held, error) {
	spec := claimSpec{resource: l.resource, body: object{"mode": "exclusive"}}
	return l.client.acquire(ctx, spec, newLockOptions(options))
}

// A Semaphore has a limited number of permits.
type Semaphore struct {
	client   *Client
	resource resource
	limit    int
}

// Semaphore returns the semaphore of this name. The limit applies only if it does not exist yet.
func (c *Client) Semaphore(name string, limit int) *Semaphore {
	return &Semaphore{client: c, resource: resource{"semaphores", name}, limit: limit}
}

// Acquire is like [Client.Lock] for a number of permits, from 1 to the limit.
func (s *Semaphore) Acquire(ctx context.Context, permits int, options ...LockOption) (Held, error) {
	spec := claimSpec{resource: s.resource, body: object{"permits": permits}, create: s.create}
	return s.client.acquire(ctx, spec, newLockOptions(options))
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
