package quorate

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
)

const (
	maxParkedStreams = 3
	relayBufferSize  = 1 << 10 // session events are small, and the buffer lives as long as the stream
)

// readEvents reads one connection of the session's stream. It returns true if we closed a healthy
// connection in order to replace it.
//
// We normally ask the member to withdraw our queued claims when the connection closes, so that a
// crashed process leaves the queue. We don't ask once a waiter has lost its place, because a proxy
// that keeps cutting streams could starve it, or if we couldn't park another connection.
func (s *session) readEvents(events *stream, handle func(Event) error) (isReplaced bool) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	events.open = s.openParkable
	if s.client.waiters.displaced.Load() > 0 || s.parkableStreams.Load() >= maxParkedStreams {
		events.open = s.client.transport.open
		go func() {
			_ = s.client.waiters.wait(ctx)
			cancel()
		}()
	}
	events.read(ctx, handle)
	return ctx.Err() != nil
}

// openParkable is like [transport.open], but asks the member to withdraw the session's queued
// claims when the connection closes.
//
// The member would take our hanging up for a crash, so canceling ctx only detaches the caller. The
// connection is then parked: it stays open, with its data discarded, until no claim is waiting.
// This applies even before the response has arrived, since a frozen member may still act on the
// request when it wakes up.
func (s *session) openParkable(ctx context.Context, route route, shared *request, body []byte) (*http.Response, error) {
	r := *shared // a parked connection outlives this attempt
	r.header = r.header.Clone()
	r.header.Set("Quorate-On-Close", "withdraw-queued")
	r.mayBeSent = new(atomic.Bool)
	connection, hangUp := context.WithCancel(s.ctx)
	reader, writer := io.Pipe()
	context.AfterFunc(ctx, func() {
		reader.Close()
		if r.mayBeSent.Load() {
			_ = s.client.waiters.wait(connection)
		}
		hangUp()
	})

	var response *http.Response
	opened := make(chan error, 1)
	s.parkableStreams.Add(1)
	go func() {
		defer hangUp()
		defer s.parkableStreams.Add(-1)
		var err error
		if response, err = s.client.transport.open(connection, route, &r, body); err != nil {
			opened <- err
			return
		}
		source := response.Body
		response.Body = reader
		opened <- nil
		relayThenDiscard(source, writer)
	}()
	select {
	case err := <-opened:
		return response, err
	case <-ctx.Done():
		return nil, connectionFailure(ctx, ctx.Err())
	}
}

// relayThenDiscard reads source to its end, and passes the data on for as long as the pipe is open.
func relayThenDiscard(source io.ReadCloser, pipe *io.PipeWriter) {
	defer source.Close()
	_, err := io.CopyBuffer(pipe, source, make([]byte, relayBufferSize))
	pipe.CloseWithError(err)
	if err == io.ErrClosedPipe {
		_, _ = io.Copy(io.Discard, source)
	}
}
