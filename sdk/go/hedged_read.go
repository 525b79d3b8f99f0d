package quorate

import (
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"
)

// maxHedgeDelay is longer than a healthy member needs to respond, so one request is usually enough.
const maxHedgeDelay = 500 * time.Millisecond

// hedgedRead tries each endpoint in turn while leaving the earlier attempts open, so that
// unresponsive members can't use up the time budget.
type hedgedRead struct {
	results chan hedgedResult
	stop    func()
	failure error // from the last failed attempt
	err     error // from the last call to next, for the span
}

type hedgedResult struct {
	response *Response
	endpoint *endpoint
	err      error
	next     action // if err isn't nil
}

// hedge starts a read that queries the current endpoint immediately, and all the others by the time
// spread has elapsed. The caller must stop the read.
func (t *transport) hedge(ctx context.Context, path string, spread time.Duration) *hedgedRead {
	r := request{method: "GET", path: path, header: http.Header{}, attemptTimeout: firstAttemptTimeout}
	endSpan := t.startSpan(ctx, &r)
	ctx, cancel := context.WithCancel(ctx)
	h := &hedgedRead{results: make(chan hedgedResult)}
	h.stop = sync.OnceFunc(func() {
		cancel()
		endSpan(h.err)
	})
	go t.askEachEndpoint(ctx, r, spread, h.results)
	return h
}

// askEachEndpoint starts querying every endpoint, including any that a lookup adds along the way.
func (t *transport) askEachEndpoint(ctx context.Context, r request, spread time.Duration, results chan<- hedgedResult) {
	began := time.Now()
	var asked []*endpoint
	for ctx.Err() == nil {
		ring, resolved := t.endpoints.ring()
		step := min(maxHedgeDelay, spread/time.Duration(len(ring)))
		next := slices.IndexFunc(ring, func(each *endpoint) bool { return !slices.Contains(asked, each) })
		if next < 0 {
			sleep(ctx, math.MaxInt64, resolved)
		} else if delay := time.Duration(len(asked))*step - time.Since(began); delay > 0 {
			sleep(ctx, delay, resolved)
		} else {
			r.endpoint = ring[next]
			// The regular login is shared, so it would block every attempt if it got stuck on an
			// unresponsive member.
			r.logsInLocally = len(asked) > 0
			asked = append(asked, r.endpoint)
			go t.askRepeatedly(ctx, r, results)
		}
	}
}

// next returns the next response and the endpoint that sent it. That endpoint will be queried again
// later.
func (h *hedgedRead) next(ctx context.Context) (response *Response, endpoint *endpoint, err error) {
	defer func() { h.err = err }()
	for {
		select {
		case result := <-h.results:
			if result.err == nil || result.next == raise {
				return result.response, result.endpoint, result.err
			}
			h.failure = result.err
		case <-ctx.Done():
			return nil, nil, endOfRetries(ctx, h.failure)
		}
	}
}

// askRepeatedly queries the request's endpoint until ctx is done, sending each attempt's result to
// results.
func (t *transport) askRepeatedly(ctx context.Context, r request, results chan<- hedgedResult) {
	delays := backoff{limit: maxRequestBackoff}
	for ctx.Err() == nil {
		response, next, err := t.attempt(ctx, &r, nil)
		select {
		case results <- hedgedResult{response, r.endpoint, err, next}:
		case <-ctx.Done():
		}
		// An access token from a local login is only valid on the member that issued it, but a load
		// balancer may route the read elsewhere. After a 401, we retry with a regular login.
		r.logsInLocally = r.lastFailure.result != unauthorized
		t.backOff(ctx, &r, &delays)
	}
}

// prefer favors the endpoint that answered a hedged read. If keepalives are running, they decide
// when to fail over, so we only detour requests to that endpoint.
func (t *transport) prefer(served *endpoint) {
	if current := t.endpoints.current(); current.endpoint != served && !t.endpoints.takeDetour(served) {
		t.failOver(current.selection, served, errors.New("another endpoint returned the configuration"))
	}
}
