package quorate

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// State is the client's connection state. See [WithStateHook].
type State string

const (
	Connected State = "connected" // a member is responding
	Suspended State = "suspended" // a member failed or is slow; locks still valid
	Lost      State = "lost"      // a session ended, and all it held was lost
)

// observer forwards events to the application's logger and hooks. Hooks run on separate goroutines,
// because the goroutines that report events also send keepalives and notify holders of losses.
type observer struct {
	logger  *slog.Logger
	onState func(State)
	onError func(error)

	mu       sync.Mutex
	state    State
	lastHook *sync.WaitGroup // the next onState call waits for this one
}

func (o *observer) setState(state State) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state != state && o.onState != nil {
		previous := o.lastHook
		o.lastHook = new(sync.WaitGroup)
		o.lastHook.Go(func() {
			previous.Wait()
			o.onState(state)
		})
	}
	o.state = state
}

// reporter returns the error callback for a background task.
func (o *observer) reporter(task string) func(error) {
	return func(err error) {
		o.logger.Warn("quorate: background task failed", "task", task, "error", err)
		if o.onError != nil {
			go o.onError(fmt.Errorf("%s: %w", task, err))
		}
	}
}

// startSpan starts a span and sets traceparent in the request, but only if the caller already has
// a trace to continue.
func (t *transport) startSpan(ctx context.Context, r *request) (end func(error)) {
	parent := trace.SpanFromContext(ctx)
	if !parent.SpanContext().IsValid() {
		return func(error) {}
	}
	path, _, _ := strings.Cut(absolutePath(t.namespace, r.path), "?")
	ctx, span := parent.TracerProvider().Tracer("quorate").Start(ctx, "quorate "+r.method,
		trace.WithSpanKind(trace.SpanKindClient),
		trace.WithAttributes(
			attribute.String("http.request.method", r.method),
			attribute.String("url.path", path),
		))
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(r.header))
	return func(err error) {
		// "wait-timeout" is the normal result of each poll during a healthy wait, so it doesn't
		// count as a span error.
		if err != nil && problemIn(err).Code != "wait-timeout" {
			span.SetStatus(codes.Error, err.Error())
		}
		span.End()
	}
}
