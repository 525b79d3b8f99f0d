package quorate

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"iter"
	"maps"
	"net/http"
	"time"
)

const (
	// heartbeatInterval is slower than the members' default, since heartbeats are most of what an
	// idle client costs them.
	heartbeatInterval = "10s"
	// streamSilence is the longest that a stream may stay silent.
	streamSilence = 15 * time.Second
)

var errStreamEnded = failure{error: io.EOF, result: closed}

// Event is a single item from a REST API stream.
type Event struct {
	Name string          `json:"event"`
	ID   string          `json:"id"` // the cursor, if any
	Data json.RawMessage `json:"data"`
}

// Events subscribes to any REST API stream, interpreting path the same way as [Client.Request].
// After a failure, it resumes from just after the last event that had an ID. Events named "part"
// are held back and delivered together with the event that completes them.
//
// An error is always the last item in the sequence. It means that ctx is done, the client is
// shutting down, or a member rejected the initial request. Later rejections are reported and
// retried.
func (c *Client) Events(ctx context.Context, path string) iter.Seq2[Event, error] {
	return c.subscribe(ctx, path, nil)
}

// subscribe is like [Client.Events], but sends extra headers on every connection.
func (c *Client) subscribe(ctx context.Context, path string, header http.Header) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		ctx, cancel := bind(ctx, c.waitScope(ctx))
		defer cancel()
		s := subscription{stream: c.transport.newStream(path, pending, c.observer.reporter(path)), yield: yield}
		maps.Copy(s.request.header, header)
		s.delays.limit = maxBackgroundBackoff
		if err := s.run(ctx); err != nil {
			yield(Event{}, err)
		}
	}
}

// subscription delivers a stream's events to the application, and resumes from its cursor.
type subscription struct {
	*stream
	yield     func(Event, error) bool
	delays    backoff
	parts     []Event
	isStopped bool // the consumer broke out of its loop
}

func (s *subscription) run(ctx context.Context) error {
	for ctx.Err() == nil {
		s.parts = nil
		if err := s.read(ctx, s.handle); err != nil || s.isStopped {
			return err
		}
		s.transport.awaitReconnect(ctx, &s.delays)
	}
	return context.Cause(ctx)
}

func (s *subscription) handle(event Event) error {
	if event.Name == "" || event.Name == "auth-expired" {
		return nil
	}
	s.delays.reset()
	s.parts = append(s.parts, event)
	if event.Name == "part" {
		return nil
	}
	if event.ID != "" {
		s.request.header.Set("Last-Event-ID", event.ID)
	}
	for ; len(s.parts) > 0; s.parts = s.parts[1:] {
		if s.isStopped = !s.yield(s.parts[0], nil); s.isStopped {
			return errStreamEnded
		}
	}
	return nil
}

// stream holds the state of an event stream across its connections.
type stream struct {
	transport *transport
	request   request
	silence   time.Duration
	report    func(error)
	open      func(context.Context, route, *request, []byte) (*http.Response, error)
}

// newStream returns a stream that hasn't connected yet. If there's no caller to return an error to,
// phase should be [resuming].
func (t *transport) newStream(path string, phase phase, report func(error)) *stream {
	header := http.Header{"Accept": {streamType}, "Quorate-Heartbeat": {heartbeatInterval}}
	r := request{method: "GET", path: path, header: header, isStream: true, phase: phase}
	return &stream{transport: t, request: r, silence: streamSilence, report: report, open: t.open}
}

// read connects, and calls handle for each line until the connection ends or handle returns an
// error. A heartbeat is passed as an event with an empty name.
//
// It only returns an error if the stream must not reconnect, which requires it to be [pending].
func (s *stream) read(ctx context.Context, handle func(Event) error) error {
	route := s.transport.endpoints.streamRoute(s.request.detour)
	next, err := s.transport.settle(&s.request, route, s.readAt(ctx, route, handle))
	if s.request.phase == streaming {
		s.request.phase = resuming
	}
	switch next {
	case logInAgain:
		return s.read(ctx, handle)
	case reportAndRetry:
		s.report(err)
	case raise:
		return err
	}
	return nil
}

// readAt reads from a single connection, and returns the reason that it ended.
func (s *stream) readAt(ctx context.Context, route route, handle func(Event) error) error {
	ctx, unbind := bind(ctx, route.selection.streams)
	defer unbind()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(s.silence, func() { cancel(errNoResponse) })
	defer watchdog.Stop()
	response, err := s.open(ctx, route, &s.request, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	s.request.phase = streaming
	lines := bufio.NewReader(response.Body)
	for {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF {
			return errStreamEnded
		}
		if err != nil {
			return connectionFailure(ctx, err)
		}
		event, err := classifyLine(line)
		if err != nil {
			return err
		}
		watchdog.Stop() // a slow consumer isn't the member's fault
		if err := handle(event); err != nil {
			return err
		}
		watchdog.Reset(s.silence)
	}
}

// awaitReconnect waits until it's time to reconnect a stream.
func (t *transport) awaitReconnect(ctx context.Context, delays *backoff) {
	t.pacer.awaitReconnect(delays.next(), func(delay time.Duration) { sleep(ctx, delay, nil) })
}

// watchStream is like [Client.Events], but yields the items that decode extracts from each event.
func watchStream[T any](ctx context.Context, c *Client, r request, decode func(Event) ([]T, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		if r.err != nil {
			yield(none, r.err)
			return
		}
		for event, err := range c.subscribe(ctx, r.path, r.header) {
			var items []T
			if err == nil {
				items, err = decode(event)
			}
			if err != nil {
				yield(none, err)
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
		}
	}
}
