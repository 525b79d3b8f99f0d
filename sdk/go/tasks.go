package quorate

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	minBackoff           = 50 * time.Millisecond
	maxRequestBackoff    = time.Second
	maxBackgroundBackoff = 5 * time.Second
)

// backoff produces jittered delays that double each time, up to a limit.
type backoff struct {
	limit   time.Duration
	current time.Duration
}

func (b *backoff) next() time.Duration {
	b.current = min(max(2*b.current, minBackoff), b.limit)
	return b.current/2 + rand.N(b.current/2)
}

func (b *backoff) reset() { b.current = 0 }

// retry calls step until it succeeds or ctx is done, reporting every error.
func retry(ctx context.Context, report func(error), step func() error) {
	delays := backoff{limit: maxBackgroundBackoff}
	for ctx.Err() == nil {
		err := step()
		if err == nil || ctx.Err() != nil {
			return
		}
		report(err)
		sleep(ctx, delays.next(), nil)
	}
}

// repeat is like retry, but keeps going after step succeeds.
func repeat(ctx context.Context, report func(error), step func() error) {
	for ctx.Err() == nil {
		retry(ctx, report, step)
	}
}

// sleep waits for duration, but returns early if ctx is done or wake is signaled.
func sleep(ctx context.Context, duration time.Duration, wake <-chan struct{}) {
	select {
	case <-wake:
	case <-ctx.Done():
	case <-time.After(duration):
	}
}

// await waits for done. If ctx is done first, it returns ctx's cause.
func await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// notify signals wake without blocking. The channel must have a capacity of 1.
func notify(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// bind returns a child of ctx that's also canceled when scope is, with the same cause.
func bind(ctx, scope context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if scope.Err() != nil {
		cancel(context.Cause(scope))
	}
	stop := context.AfterFunc(scope, func() { cancel(context.Cause(scope)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// bindUntil is like bind, but adds a deadline that cancels the context with ErrUnavailable.
func bindUntil(ctx, scope context.Context, deadline time.Time) (context.Context, context.CancelFunc) {
	ctx, unbind := bind(ctx, scope)
	ctx, cancel := context.WithDeadlineCause(ctx, deadline, ErrUnavailable)
	return ctx, func() {
		cancel()
		unbind()
	}
}

// activity counts running tasks. Unlike with [sync.WaitGroup], new tasks may start while someone is
// waiting.
type activity struct {
	mu      sync.Mutex
	running int
	idle    chan struct{}
}

func (a *activity) begin() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.running == 0 {
		a.idle = make(chan struct{})
	}
	a.running++
}

func (a *activity) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.running--
	if a.running == 0 {
		close(a.idle)
		a.idle = nil
	}
}

func (a *activity) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.running
}

func (a *activity) run(task func()) {
	a.begin()
	go func() {
		defer a.end()
		task()
	}()
}

func (a *activity) waitAtMost(limit time.Duration) (isIdle bool) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return a.wait(ctx) == nil
}

func (a *activity) wait(ctx context.Context) error {
	a.mu.Lock()
	idle := a.idle
	a.mu.Unlock()
	if idle == nil {
		return nil
	}
	return await(ctx, idle)
}
