package quorate

import (
	"bufio"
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
// crashed process leaves the queue. We don't ask if we couldn't park another connection, or once a
// cut stream has cost a waiter its place, because a proxy that keeps cutting them could starve it.
func (s *session) readEvents(events *stream, handle func(Event) error) (isReplaced bool) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	events.open = s.client.transport.open
	switch {
	case s.client.withdrawals.Err() != nil:
	case s.parkableStreams.count() >= maxParkedStreams:
		go func() {
			_ = s.client.waiters.wait(ctx)
			cancel()
		}()
	default:
		events.open = s.openParkable
		defer context.AfterFunc(s.client.withdrawals, cancel)()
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
	// Count the connection before checking, so that awaitSafeStreams can't miss it.
	s.parkableStreams.begin()
	if s.client.withdrawals.Err() != nil {
		s.parkableStreams.end()
		return nil, errStreamEnded
	}
	r := *shared // a parked connection outlives this attempt
	r.header = r.header.Clone()
	r.header.Set("Quorate-On-Close", "withdraw-queued")
	r.mayBeSent = new(atomic.Bool)
	connection, hangUp := context.WithCancel(s.ctx)
	reader, writer := io.Pipe()
	context.AfterFunc(ctx, func() {
		reader.Close()
		if r.mayBeSent.Load() {
			s.park(connection, context.Cause(ctx))
		}
		hangUp()
	})

	var response *http.Response
	opened := make(chan error, 1)
	go func() {
		defer hangUp()
		defer s.parkableStreams.end()
		var err error
		if response, err = s.client.transport.open(connection, route, &r, body); err != nil {
			if f, _ := err.(failure); f.isUnknown && r.mayBeSent.Load() && connection.Err() == nil {
				s.noteCut()
			}
			opened <- err
			return
		}
		source := response.Body
		defer source.Close()
		response.Body = reader
		opened <- nil
		hasGoaway, err := relayThenDiscard(source, writer)
		if !hasGoaway && connection.Err() == nil {
			s.noteCut()
		}
		writer.CloseWithError(err)
	}()
	select {
	case err := <-opened:
		return response, err
	case <-ctx.Done():
		return nil, connectionFailure(ctx, ctx.Err())
	}
}

// park blocks for as long as a connection must stay open after we stopped reading it.
func (s *session) park(connection context.Context, reason error) {
	if reason == errNoResponse {
		s.noteCut() // a proxy may have closed only the member's side
	}
	ctx, cancel := bind(connection, s.client.withdrawals)
	defer cancel()
	_ = s.client.waiters.wait(ctx)
}

// relayThenDiscard reads source to its end, and passes its lines on while the pipe is open.
// It reports whether the last event was a goaway, along with the error that ended the stream.
func relayThenDiscard(source io.Reader, pipe *io.PipeWriter) (hasGoaway bool, err error) {
	lines := bufio.NewReaderSize(source, relayBufferSize)
	var last []byte
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			_, ending := classifyLine(last)
			return ending == errGoaway, err
		}
		last = line
		_, _ = pipe.Write(line) // fails once the stream is parked
	}
}

// noteCut marks the waiting claims, which the member may be about to withdraw.
func (s *session) noteCut() {
	s.locked(func() {
		for _, claim := range s.claims {
			claim.wasCut = claim.wasCut || !claim.hasHolder
		}
	})
}

// noteDisplaced handles a waiter losing its place. A withdrawal never ends the session, so a claim
// that was lost along with its session doesn't count against the streams.
func (c *claim) noteDisplaced() {
	c.session.locked(func() {
		if c.wasCut && c.session.ctx.Err() == nil {
			c.session.client.stopWithdrawals()
		}
	})
}

// awaitSafeStreams waits for any streams that we're about to close, since closing them afterward
// would withdraw a new claim.
func (s *session) awaitSafeStreams(ctx context.Context) error {
	if s.client.withdrawals.Err() == nil {
		return nil
	}
	return s.parkableStreams.wait(ctx)
}
