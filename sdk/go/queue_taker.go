package quorate

import (
	"cmp"
	"context"
	"net/http"
	"time"
)

const maxTakes = 32

// taker sends a worker's takes, each of which reserves a free handler. One take waits for a
// message and the others don't, so an idle worker has a single request open.
//
// Only the goroutine in run uses the mutable fields.
type taker struct {
	*worker
	results chan takeResult // unbuffered, so we see a result before its handler is free again

	allowed   int // how many takes may be in flight
	inFlight  int
	isWaiting bool // one of the takes in flight waits for a message
	delays    backoff
	pause     <-chan time.Time // nil unless backing off after a failure

	session   *session // the one that the latest take used
	hasFailed bool     // a failed take may have been assigned a message
}

type takeResult struct {
	waited     bool
	hasMessage bool
	err        error
}

func newTaker(w *worker) *taker {
	return &taker{worker: w, results: make(chan takeResult), allowed: 1, delays: backoff{limit: maxBackgroundBackoff}}
}

// run takes messages until intake is done, and then returns any that didn't reach a handler.
func (t *taker) run(intake context.Context) {
	for intake.Err() == nil {
		var handlers permits // nil blocks forever
		if t.inFlight < t.allowed && t.pause == nil {
			handlers = t.freeHandlers
		}
		select {
		case handlers <- struct{}{}:
			t.beginTake(intake)
		case result := <-t.results:
			t.endTake(intake, result)
		case <-t.pause:
			t.pause = nil
		case <-intake.Done():
		}
	}
	for t.inFlight > 0 {
		t.endTake(intake, <-t.results)
	}
	if s := t.session; t.hasFailed && s.isOpened() && s.check() == nil {
		var returning activity
		returning.run(func() { s.returnAbortedTakes(s.ctx) })
		returning.waitAtMost(releaseWait)
	}
}

// beginTake sends a take for a reserved handler, and runs that handler if there's a message.
func (t *taker) beginTake(intake context.Context) {
	s, waits := t.client.useSession(), !t.isWaiting
	t.session, t.isWaiting = s, true
	t.inFlight++
	t.work.run(func() {
		defer t.freeHandlers.release()
		defer s.endUse()
		taken, err := t.take(intake, s, waits)
		t.results <- takeResult{waited: waits, hasMessage: taken != nil, err: err}
		if taken != nil {
			t.handle(s, *taken)
		}
	})
}

func (t *taker) endTake(intake context.Context, result takeResult) {
	t.inFlight--
	t.isWaiting = t.isWaiting && !result.waited
	if result.hasMessage {
		t.allowed = min(t.allowed+1, maxTakes)
	} else {
		t.allowed = 1
	}
	if result.err == nil {
		t.delays.reset()
		return
	}
	t.hasFailed = true
	// Takes tend to fail together, which only deserves one report and one backoff.
	if t.pause == nil && intake.Err() == nil {
		t.report(result.err)
		t.pause = time.After(t.delays.next())
	}
}

// take asks for a message, and returns nil if there isn't one. A message that arrives once intake
// is done becomes a stray.
func (w *worker) take(intake context.Context, s *session, waits bool) (*delivery, error) {
	// After a missed deadline, the next session backs off before opening, and a call with a
	// deadline would cut that backoff short. A worker has no caller waiting on it, so we let the
	// backoff finish before making the call.
	if err := await(intake, s.mayOpen); err != nil {
		return nil, err
	}
	inFlight := make(chan struct{})
	s.locked(func() { s.takes[inFlight] = w.queue })
	s.hasTakenMessages.Store(true)
	defer close(inFlight)
	defer s.locked(func() { delete(s.takes, inFlight) })

	r := w.takeRequest(s, waits)
	ctx, cancel := context.WithTimeoutCause(intake, r.poll+w.client.options.timeout, ErrUnavailable)
	defer cancel()
	response, err := s.do(ctx, r)
	if err != nil || response.Status == http.StatusNoContent {
		return nil, err
	}
	var taken struct {
		Claim, Message, Value, Encoding string
		Attempt                         int
		Token                           int64
	}
	if err := decodeJSON(response.Body, &taken); err != nil {
		return nil, err
	}
	value, err := decodeText(taken.Value, taken.Encoding)
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	if err := cmp.Or(err, context.Cause(intake), s.checkLocked()); err != nil {
		return nil, err
	}
	id := deliveryID{w.queue, taken.Claim}
	s.deliveries[id] = true
	s.holds.Add(1)
	return &delivery{id, Message{ID: taken.Message, Value: []byte(value), Attempt: taken.Attempt, Token: taken.Token}}, nil
}

func (w *worker) takeRequest(s *session, waits bool) request {
	body := object{"session": s.id}
	if w.maxAttempts > 0 {
		body["max_attempts"] = w.maxAttempts
	}
	r := w.queue.request("POST", "/claims", body)
	if waits {
		body["wait"], r.poll = formatDuration(maxPoll), maxPoll
	} else {
		// Stopping mustn't abort this take. It could still be on its way to a member, and commit
		// after we've looked for messages to return.
		r.attemptScope = s.ctx
	}
	return r
}
