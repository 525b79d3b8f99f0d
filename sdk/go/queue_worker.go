package quorate

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"time"
)

// Worker processes queue messages or schedule ticks.
type Worker interface {
	// Stop stops taking messages and waits for the running handlers to return. If ctx is done
	// first, it cancels their contexts, waits one more second, and returns ctx's error. A handler
	// keeps its message until it returns.
	Stop(ctx context.Context) error
}

// WorkOption is an option for [Queue.Work] and [Client.Every].
type WorkOption func(*workOptions)

type workOptions struct {
	workers     int
	maxAttempts int
	timeout     time.Duration
	onError     func(error)
	timeZone    string
}

// Workers sets how many handlers can run concurrently. The default is 1.
func Workers(count int) WorkOption { return func(o *workOptions) { o.workers = count } }

// MaxAttempts moves a message to the queue NAME.dead after count deliveries. Zero means no limit,
// which is the default for queues. For schedules, the default is 20 attempts, which take about an
// hour.
func MaxAttempts(count int) WorkOption { return func(o *workOptions) { o.maxAttempts = count } }

// HandlerTimeout limits how long a handler can run. When the limit is reached, the handler's
// context is canceled and the attempt counts as failed. The message goes back to the queue when the
// handler returns, or after a third of the TTL at the latest. The default is zero, which means no
// limit.
func HandlerTimeout(limit time.Duration) WorkOption {
	return func(o *workOptions) { o.timeout = limit }
}

// OnError is like [WithErrorHook], but only for errors from this worker and its handlers.
func OnError(hook func(error)) WorkOption { return func(o *workOptions) { o.onError = hook } }

// worker takes messages and runs their handlers.
type worker struct {
	workOptions
	client  *Client
	queue   resource
	handler Handler
	prepare func(context.Context) error // must succeed before the first take

	stopIntake    context.CancelFunc
	handling      context.Context
	abortHandlers context.CancelCauseFunc
	freeHandlers  permits
	work          activity // tracks takes and handlers
}

type delivery struct {
	id      deliveryID
	message Message
}

func newWorker(q *Queue, handler Handler, o workOptions) (*worker, error) {
	if handler == nil || o.workers < 1 || o.maxAttempts < 0 || o.timeout < 0 {
		return nil, invalid("handler must not be nil, Workers must be at least 1, and MaxAttempts and HandlerTimeout must not be negative")
	}
	return &worker{
		workOptions:  o,
		client:       q.client,
		queue:        q.resource,
		handler:      handler,
		freeHandlers: make(permits, o.workers),
	}, cmp.Or(q.resource.validate(), context.Cause(q.client.intake))
}

func (w *worker) start() {
	var intake context.Context
	intake, w.stopIntake = context.WithCancel(w.client.intake)
	w.handling, w.abortHandlers = context.WithCancelCause(context.Background())
	w.work.run(func() {
		if w.prepare != nil {
			retry(intake, w.report, func() error { return w.prepare(intake) })
		}
		newTaker(w).run(intake)
	})
	w.client.work.run(func() { _ = w.work.wait(context.Background()) })
}

func (w *worker) Stop(ctx context.Context) error {
	w.stopIntake()
	err := w.work.wait(ctx)
	w.abortHandlers(lost("the worker was stopped"))
	w.client.finishDrain(&w.work, w)
	return err
}

func (w *worker) report(err error) {
	w.client.observer.reporter(w.queue.String())(err)
	if w.onError != nil {
		go w.onError(err)
	}
}

// handle runs the handler and settles the delivery. It blocks until the handler returns, so
// handlers that outlive their timeout still count toward the Workers limit.
func (w *worker) handle(s *session, d delivery) {
	h := s.newHolder(context.Background(), w.queue, w)
	var once sync.Once
	settle := func(err error) { once.Do(func() { w.settle(s, d, err) }) }
	h.when(s.ctx, h.signal)
	h.when(w.handling, h.signal)
	h.limit(w.timeout, h.revoker(h.signal, func() { settle(errLimitOver) }))
	err := recovered(func() error { return w.handler(h.ctx, d.message) })
	// If the handler returned because we signaled it, its work may be unfinished.
	err = cmp.Or(context.Cause(h.ctx), err)
	h.noteStop(nil)
	settle(err)
}

func (w *worker) settle(s *session, d delivery, outcome error) {
	s.endHold()
	r := d.id.ack()
	if outcome != nil {
		w.report(fmt.Errorf("message %s, attempt %d: %w", d.message.ID, d.message.Attempt, outcome))
		r = d.id.nack(object{})
	}
	s.release(context.Background(), r, isAbsent)
	// If the session has ended, leave the delivery in the map. Otherwise, the session's cleanup
	// would mistake it for a stray and return it as though no handler had seen it.
	if s.ctx.Err() == nil {
		s.locked(func() { delete(s.deliveries, d.id) })
	}
}

// recovered runs an application callback and turns a panic into an error. Without this, one bad
// message or config release would crash every replica in turn.
func recovered(callback func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v\n%s", value, debug.Stack())
		}
	}()
	return callback()
}
