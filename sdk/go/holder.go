package quorate

import (
	"context"
	"time"
)

// stopWait is how long holders have to react when they're told to stop at the end of a drain.
const stopWait = time.Second

var errLimitOver = lost("the time limit was reached")

// holder represents application work that runs under a handle or in a handler.
//
// Every holder shuts down the same way: the client signals it, waits for it to stop, and then
// releases what it held. The next holder starts as soon as that release happens, so we need
// confirmation that the work has stopped. The only exceptions are when a time limit runs out or a
// leader fails its health check.
type holder struct {
	client     *Client
	resource   resource
	timeToStop time.Duration   // TTL/3, the same as after a missed deadline
	ctx        context.Context // canceled to signal a stop
	cancel     context.CancelCauseFunc
	triggers   []func() bool // called on stop to unregister the callbacks
}

// newHolder returns a holder that counts as running until noteStop is called. For a handle, w is
// nil.
func (s *session) newHolder(caller context.Context, r resource, w *worker) *holder {
	h := &holder{client: s.client, resource: r, timeToStop: s.currentLease().interval}
	h.ctx, h.cancel = context.WithCancelCause(context.WithValue(caller, holderKey{}, true))
	h.client.running.Store(h, w)
	return h
}

// when registers a callback, do, which is called with a loss error once scope is done. Each call
// gets its own goroutine, so the application's hooks and log handlers can't delay other signals.
func (h *holder) when(scope context.Context, do func(error)) {
	h.triggers = append(h.triggers, context.AfterFunc(scope, func() { do(lossOf(scope)) }))
}

func (h *holder) signal(cause error) {
	h.cancel(cause)
	time.AfterFunc(h.timeToStop, h.logIfRunning)
}

// limit calls revoke after duration. A duration of zero means no limit.
func (h *holder) limit(duration time.Duration, revoke func(error)) {
	if duration > 0 {
		timer := time.AfterFunc(duration, func() { revoke(errLimitOver) })
		h.triggers = append(h.triggers, timer.Stop)
	}
}

// revoker returns a function that ends the hold early. That function calls lose, and then calls
// release after a further timeToStop.
func (h *holder) revoker(lose func(error), release func()) func(cause error) {
	return func(cause error) {
		lose(cause)
		time.AfterFunc(h.timeToStop, release)
	}
}

func (h *holder) noteStop(cause error) {
	h.client.running.Delete(h)
	for _, cancel := range h.triggers {
		cancel()
	}
	h.cancel(cause)
}

func (h *holder) logIfRunning() {
	if _, isRunning := h.client.running.LoadAndDelete(h); isRunning {
		h.client.observer.logger.Warn("quorate: holder is still running after being told to stop", "resource", h.resource.String())
	}
}

// finishDrain gives the signaled work a moment to stop, and then logs any of w's holders that are
// still running. If w is nil, it checks every holder.
func (c *Client) finishDrain(work *activity, w *worker) {
	work.waitAtMost(stopWait)
	for h, owner := range c.running.Range {
		if w == nil || owner == w {
			h.(*holder).logIfRunning()
		}
	}
}
