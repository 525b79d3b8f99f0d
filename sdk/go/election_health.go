package quorate

import (
	"context"
	"fmt"
	"time"
)

// leaderHealth runs the health check for all the terms of one [Election.Run].
type leaderHealth struct {
	check   Health  // nil if there's none
	calling permits // held during a call, which may outlast its term
	report  func(error)
}

// during calls lead, which must release the term, and supervises it in the meantime. It returns
// when the client may campaign again.
func (h *leaderHealth) during(running context.Context, term held, lead func() error) error {
	if h.check == nil {
		return lead()
	}
	wasDeposed := make(chan bool, 1)
	go func() { wasDeposed <- h.supervise(running, term) }()
	err := lead()
	if <-wasDeposed {
		return nil // we've already reported why the term ended
	}
	return err
}

// supervise checks the leader's health until its term ends. If it has to end the term, it returns
// true once a later call has passed or running is done.
func (h *leaderHealth) supervise(running context.Context, term held) (wasDeposed bool) {
	failure := h.awaitFailure(term.Context())
	if failure == nil {
		return false
	}
	term.revoke(fmt.Errorf("%w: %w", ErrLost, failure))
	h.report(failure)
	sleep(running, healthInterval, nil)
	healthChecks{check: h.call}.awaitPass(running, time.Now())
	return true
}

// awaitFailure returns the last failure once the tolerance is used up, or nil if the term ends
// first.
func (h *leaderHealth) awaitFailure(term context.Context) (failure error) {
	ctx, cancel := context.WithCancel(term)
	defer cancel()
	checks := healthChecks{check: h.call, tolerance: healthTolerance, onOverdue: func(err error) {
		failure = fmt.Errorf("%s%w", unhealthyPrefix, err)
		cancel()
	}}
	for left := healthTolerance; ctx.Err() == nil; sleep(ctx, healthInterval, nil) {
		left, _ = checks.awaitPass(ctx, time.Now().Add(left))
	}
	return failure
}

// awaitIdle waits for a call that has outlasted its term, or until running is done. Winning a term
// before then would only make the next call hang too.
func (h *leaderHealth) awaitIdle(running context.Context) {
	if h.calling.acquire(running) == nil {
		h.calling.release()
	}
}

func (h *leaderHealth) call(ctx context.Context) error {
	if err := h.calling.acquire(ctx); err != nil {
		return err
	}
	defer h.calling.release()
	return h.check(ctx)
}
