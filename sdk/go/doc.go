// Package quorate is the client of Quorate: locks, elections, barriers, queues, schedules,
// configuration and keys.
//
//	held, err := q.Lock(ctx, "nightly")
//	if err != nil {
//		return err
//	}
//	defer held.Release()
//	return payInvoices(held.Context(), held.Token())
//
// A [Client] keeps a session alive while it holds something. If it cannot, it reports the loss
// before another client can take over.
//
// # Deadlines
//
// A call retries at all members until its deadline, which [WithTimeout] sets. A call that waits
// for other clients has no deadline unless you pass [Wait], and so it also waits through an
// outage. The context ends any call earlier.
//
// # Errors
//
// Besides the errors that it names, each call can return a [*Problem], [ErrUnavailable],
// [ErrClosed], [ErrInvalid], or the cause of its context. Use [errors.Is] and [errors.As].
// [ErrOutcomeUnknown] tells whether a failed write may have taken effect.
//
// # Logs and traces
//
// The client logs each failover, loss and background error with [log/slog]. If the context of a
// call has an OpenTelemetry span, each request gets a child span and sends traceparent.
package quorate
