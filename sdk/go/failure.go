package quorate

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"time"
)

var errNoResponse = errors.New("timed out waiting for a response")

// failure is an attempt's error, classified for [decide].
type failure struct {
	error
	result     result
	isUnknown  bool // the attempt may have taken effect if it was sent
	retryAfter time.Duration
}

func (f failure) Unwrap() error { return f.error }

// connectionFailure classifies an attempt that didn't get a complete response.
func connectionFailure(ctx context.Context, err error) failure {
	f := failure{error: cmp.Or(context.Cause(ctx), err), result: broken, isUnknown: true}
	switch {
	case errors.Is(err, http.ErrSchemeMismatch):
		advice := "if you really want an unencrypted connection, start the address with http://"
		return failure{error: fmt.Errorf("%w: %w; %s", ErrInvalid, err, advice), result: untrusted}
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return failure{error: fmt.Errorf("%w: %w", ErrInvalid, err), result: untrusted}
	case ctx.Err() != nil && f.error != errNoResponse:
		f.result = closed
	case errors.Is(f.error, errShed):
		f.result = shed
	case isTimeout(f.error):
		f.result = timedOut
	}
	return f
}

// settle records a failed attempt in r and sends the client wherever [decide] says. It returns the
// request's next action, along with the error for the application.
func (t *transport) settle(r *request, failed route, err error) (action, error) {
	f, isClassified := err.(failure)
	if !isClassified {
		f = failure{error: err, result: rejected}
	}
	result := f.result
	if result == unauthorized && r.lastFailure.result == unauthorized {
		result = rejected
	}
	if f.isUnknown && r.mayBeSent != nil && r.mayBeSent.Load() {
		r.phase = inDoubt
	}
	r.lastFailure, r.detour = f, route{}

	next, routing := decide(r.kind, r.phase, result, t.endpoints.hasKeepalives())
	if routing != stay || result == timedOut || result == shed {
		t.endpoints.lookUp(failed.host)
	}
	if routing == move && failed.isAtCurrent() {
		if t.failOver(failed.selection, t.endpoints.after(failed.endpoint), f.error) {
			t.observer.setState(Suspended)
		}
	} else if routing != stay && r.phase != streaming {
		r.detour = t.endpoints.detourAfter(failed)
	}
	return next, f.error
}

// failOver switches to another endpoint. It returns false if a different switch happened first.
func (t *transport) failOver(from *selection, to *endpoint, reason error) bool {
	if !t.endpoints.leave(from, to) {
		return false
	}
	t.observer.logger.Warn("quorate: failing over to another endpoint",
		"from", t.endpoints.describe(from.endpoint), "to", t.endpoints.describe(to), "reason", reason)
	return true
}
