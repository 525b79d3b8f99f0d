package quorate

import (
	"context"
	"errors"
	"fmt"
)

var (
	// ErrHeld means that a lock, permit, or leadership couldn't be acquired within the [Wait]. The
	// returned error is a [*Problem] that names the holder.
	ErrHeld = errors.New("quorate: already held by another client")
	// ErrLost means that the client has lost, or is about to lose, its hold on a lock or message.
	// The work it protects must stop.
	ErrLost = errors.New("quorate: claim lost")
	// ErrTimeout means that a barrier didn't open in time. The error message lists the parties that
	// had arrived.
	ErrTimeout = errors.New("quorate: timed out")
	// ErrUnavailable means that no member responded in time, or that the response to a write was
	// lost.
	ErrUnavailable = errors.New("quorate: cluster unavailable")
	// ErrOutcomeUnknown means that a write may have taken effect, or may still do so. It's wrapped
	// alongside another error, usually [ErrUnavailable].
	ErrOutcomeUnknown = errors.New("the write may have taken effect")
	// ErrClosed means that the client has shut down, or that shutdown interrupted a wait.
	ErrClosed = errors.New("quorate: the client is closed")
	// ErrInvalid means that an argument was invalid. Retrying won't help.
	ErrInvalid = errors.New("quorate: invalid usage")
	// ErrConfig means that a release doesn't match the application's type. The error message names
	// the field.
	ErrConfig = errors.New("quorate: failed to apply configuration")
)

// Problem is the error returned when a request is rejected.
type Problem struct {
	Status int     // the HTTP status code
	Code   string  // a stable name like "version-conflict"; empty for proxy errors
	Detail string  // a human-readable explanation
	Holder *Holder // set with [ErrHeld] if the member reported a holder

	createRevision int64 // set for a barrier that isn't open yet
}

// Error implements the error interface.
func (p *Problem) Error() string {
	if p.Code == "" {
		return fmt.Sprintf("quorate: status %d: %s", p.Status, p.Detail)
	}
	return fmt.Sprintf("quorate: %s (%d): %s", p.Code, p.Status, p.Detail)
}

// Is makes a problem with the code "lock-held" match [ErrHeld].
func (p *Problem) Is(target error) bool {
	return target == ErrHeld && p.Code == "lock-held"
}

// problemIn returns the Problem that err wraps, or the zero value if there isn't one.
func problemIn(err error) Problem {
	if problem, ok := errors.AsType[*Problem](err); ok {
		return *problem
	}
	return Problem{}
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

func lost(reason string) error {
	return fmt.Errorf("%w: %s", ErrLost, reason)
}

// lossOf returns ctx's cause wrapped in [ErrLost], or nil if ctx isn't done.
func lossOf(ctx context.Context) error {
	cause := context.Cause(ctx)
	if cause == nil || errors.Is(cause, ErrLost) {
		return cause
	}
	return fmt.Errorf("%w: %w", ErrLost, cause)
}
