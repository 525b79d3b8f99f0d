package quorate

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"
)

const (
	maxShortRequests    = 64
	firstAttemptTimeout = 3 * time.Second // doubles after each timeout
	maxAttemptTimeout   = time.Minute
	maxPreallocation    = 4 << 20 // for a response body, whatever length it declares
	maxClassifiedBytes  = 1 << 20 // for the body of an error or a login
	slowAttempt         = 250 * time.Millisecond
)

// transport sends requests, retrying each one across all endpoints until its context is done.
type transport struct {
	namespace     string
	endpoints     *endpoints
	pacer         *pacer
	credentials   credentials
	shortRequests permits
	observer      *observer
}

func newTransport(o clientOptions, observer *observer) (*transport, error) {
	pacer := &pacer{}
	dialer, err := newDialer(o, pacer)
	if err != nil {
		return nil, err
	}
	endpoints, err := newEndpoints(o, dialer)
	if err != nil {
		return nil, err
	}
	t := &transport{
		namespace:     o.namespace,
		endpoints:     endpoints,
		pacer:         pacer,
		credentials:   credentials{source: o.token, renewing: make(permits, 1)},
		shortRequests: make(permits, maxShortRequests),
		observer:      observer,
	}
	if o.user != nil {
		t.credentials.login = func() object { return object{"name": *o.user, "password": o.password()} }
		t.credentials.source = t.logIn
	}
	return t, nil
}

// fetch calls do and decodes the response into result, unless there's no body or result is nil.
func (t *transport) fetch(ctx context.Context, r request, result any) error {
	response, err := t.do(ctx, r)
	if err != nil || result == nil || response.Status == http.StatusNoContent {
		return err
	}
	return decodeJSON(response.Body, result)
}

func (t *transport) do(ctx context.Context, r request) (response *Response, err error) {
	var body []byte
	if r.header, body, err = r.encode(); err != nil {
		return nil, err
	}
	endSpan := t.startSpan(ctx, &r)
	defer func() { endSpan(err) }()

	delays := backoff{limit: maxRequestBackoff}
	var last error
	for ctx.Err() == nil {
		if r.update != nil {
			r.update(&r)
		}
		if r.isWrite() {
			r.mayBeSent = new(atomic.Bool)
		}
		response, next, err := t.attempt(ctx, &r, body)
		switch {
		case err == nil:
			return response, nil
		case ctx.Err() != nil:
		case next == raise:
			return nil, err
		case next == giveUp:
			return nil, fmt.Errorf("%w: %v; %w", ErrUnavailable, err, ErrOutcomeUnknown)
		case next == tryAgain:
			last = err
			t.backOff(ctx, &r, &delays)
		}
	}
	if r.phase == inDoubt && r.isWrite() {
		return nil, fmt.Errorf("%w; %w", endOfRetries(ctx, last), ErrOutcomeUnknown)
	}
	return nil, endOfRetries(ctx, last)
}

// endOfRetries returns ctx's cause, along with the last failure if there was one.
func endOfRetries(ctx context.Context, last error) error {
	if last != nil {
		return fmt.Errorf("%w (last error: %v)", context.Cause(ctx), last)
	}
	return context.Cause(ctx)
}

// attempt makes a single attempt with a timeout. If it fails, the action says what to do next.
func (t *transport) attempt(ctx context.Context, r *request, body []byte) (*Response, action, error) {
	if r.poll == 0 && !r.isUrgent {
		if err := t.shortRequests.acquire(ctx); err != nil {
			return nil, raise, err
		}
		defer t.shortRequests.release()
	}
	route := t.endpoints.requestRoute(r.detour)
	if r.endpoint != nil {
		route = t.endpoints.routeTo(r.endpoint)
	}
	sentAt := uptime()
	if r.attemptTimeout == 0 {
		r.attemptTimeout = t.pacer.firstTimeout(sentAt)
	}
	call := ctx
	ctx, cancel := r.attemptContext(cmp.Or(r.attemptScope, call))
	defer cancel()
	if r.poll > 0 && route.isAtCurrent() {
		ctx, cancel = bind(ctx, route.selection.polls)
		defer cancel()
	}
	response, err := t.exchange(ctx, route, r, body)
	if now := uptime(); r.poll == 0 && (err == nil || problemIn(err).Code != "") {
		t.pacer.noteResponse(now-sentAt, now)
	}
	if err == nil {
		r.lastFailure, response.sentAt = failure{}, sentAt
		return response, 0, nil
	}
	// If the caller's deadline passed, treat that as the endpoint timing out. Otherwise, a call
	// whose deadline is shorter than the first attempt's timeout would never fail over from a
	// paused member.
	if call.Err() == context.DeadlineExceeded && uptime()-sentAt > r.poll+slowAttempt {
		err = failure{error: errNoResponse, result: timedOut, isUnknown: true}
	}
	next, err := t.settle(r, route, err)
	return nil, next, err
}

// attemptContext returns a context that's canceled with errNoResponse when the attempt times out.
// The exception is an unrepeatable request that has already been sent. Such a request keeps
// waiting, because giving up on a slow response would fail the whole call.
func (r *request) attemptContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if r.kind != unrepeatable {
		return context.WithTimeoutCause(ctx, r.attemptTimeout+r.poll, errNoResponse)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	mayBeSent := r.mayBeSent
	timer := time.AfterFunc(r.attemptTimeout, func() {
		if !mayBeSent.Load() {
			cancel(errNoResponse)
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// exchange makes a single attempt, with no timeout of its own.
func (t *transport) exchange(ctx context.Context, route route, r *request, body []byte) (*Response, error) {
	response, err := t.open(ctx, route, r, body)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var content bytes.Buffer
	if length := response.ContentLength; length > bytes.MinRead {
		content.Grow(int(min(length, maxPreallocation)) + bytes.MinRead)
	}
	if _, err := content.ReadFrom(response.Body); err != nil {
		return nil, connectionFailure(ctx, err)
	}
	return &Response{Status: response.StatusCode, Header: response.Header, Body: content.Bytes()}, nil
}

// open makes a single attempt. It only returns a response if the attempt succeeded, and leaves the
// body unread.
func (t *transport) open(ctx context.Context, route route, r *request, body []byte) (*http.Response, error) {
	outgoing, err := t.newOutgoing(ctx, route, r, body)
	if err != nil {
		return nil, err
	}
	var token *string
	if r.path != loginPath && t.credentials.source != nil {
		if token, err = t.tokenFor(ctx, route, r); ctx.Err() != nil {
			return nil, connectionFailure(ctx, err)
		} else if err != nil {
			return nil, err
		}
		outgoing.Header.Set("Authorization", "Bearer "+*token)
	}

	client := &route.requests
	if r.header.Get("Accept") == streamType {
		client = &route.streams
	}
	if r.mayBeSent != nil {
		r.mayBeSent.Store(true)
	}
	response, err := client.Do(outgoing)
	if err != nil {
		return nil, connectionFailure(ctx, err)
	}
	err = t.checkResponse(ctx, r, response)
	f, _ := err.(failure)
	if err == nil || f.result == rejected && problemIn(err).Code != "" {
		t.observer.setState(Connected)
	}
	if err == nil {
		return response, nil
	}
	response.Body.Close()
	if response.StatusCode == http.StatusUnauthorized {
		t.credentials.forget(token)
	}
	return nil, err
}

// checkResponse classifies a response. The caller can still read the body afterward.
func (t *transport) checkResponse(ctx context.Context, r *request, response *http.Response) (err error) {
	expected := expectation{
		path:        r.path,
		hasRevision: strings.HasPrefix(absolutePath(t.namespace, r.path), "/v1/"),
		isStream:    r.isStream,
		hasToken:    r.path == loginPath,
	}
	var body []byte
	if expected.needsBody(response.StatusCode) {
		if body, err = io.ReadAll(io.LimitReader(response.Body, maxClassifiedBytes)); err != nil {
			return connectionFailure(ctx, err)
		}
		response.Body.Close()
		response.Body = io.NopCloser(bytes.NewReader(body))
	}
	return classifyResponse(expected, response.StatusCode, response.Header, body)
}

// newOutgoing builds one attempt's HTTP request, apart from its access token.
func (t *transport) newOutgoing(ctx context.Context, route route, r *request, body []byte) (*http.Request, error) {
	ctx = withAttempt(ctx)
	if r.mayBeSent != nil {
		ctx = traceSending(ctx, r.mayBeSent)
	}
	var content io.Reader = http.NoBody
	if len(body) > 0 {
		content = bytes.NewReader(body)
	}
	outgoing, err := http.NewRequestWithContext(ctx, r.method, route.host.url+absolutePath(t.namespace, r.path), content)
	if err != nil {
		return nil, invalid("%v", err)
	}
	outgoing.Header["User-Agent"] = nil // members ignore it, so leave out the default
	maps.Copy(outgoing.Header, r.header)
	if r.kind != unrepeatable {
		// This header never goes on the wire. It lets net/http retry immediately if a reused
		// connection closes before the response starts, for example because a proxy thought the
		// connection was idle.
		outgoing.Header["X-Idempotency-Key"] = nil
	} else if t.endpoints.dialer.custom != nil || r.header["Idempotency-Key"] != nil || r.header["X-Idempotency-Key"] != nil {
		// net/http retries requests that have one of these headers, and over HTTP/2 it retries any
		// request after certain resets. The only way to prevent that is to give it a body that
		// can't be rewound.
		outgoing.Body, outgoing.GetBody = io.NopCloser(bytes.NewReader(body)), nil
	}
	return outgoing, nil
}

// traceSending clears mayBeSent while the request is waiting for its first connection. The sender
// sets the flag beforehand, so it stays set if a custom transport doesn't call the trace hooks.
func traceSending(ctx context.Context, mayBeSent *atomic.Bool) context.Context {
	var hasWaited atomic.Bool
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) {
			if !hasWaited.Swap(true) {
				mayBeSent.Store(false)
			}
		},
		GotConn: func(httptrace.GotConnInfo) { mayBeSent.Store(true) },
	})
}
