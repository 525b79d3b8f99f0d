package quorate

import (
	"strings"
	"time"
)

const (
	// longHold is how long a claim must be held before we open the stream.
	longHold            = time.Second
	maxSessionSilence   = 20 * time.Second
	maxReconnectBackoff = 500 * time.Millisecond
)

// watchEvents opens the session's stream on demand and then keeps it open.
//
// The stream tells us about grants and losses sooner than a keepalive would, and tells the member
// if we crash while waiting. It costs a connection, so we never open it for a session that only has
// short, uncontended locks.
func (s *session) watchEvents() {
	if await(s.ctx, s.streamWanted) != nil {
		return
	}
	delays := backoff{limit: maxReconnectBackoff}
	events := s.client.transport.newStream("sessions/"+s.id+"/events", resuming, s.reportRejection)
	for s.check() == nil {
		// A member sends at least two lines within this period.
		events.silence = min(s.currentLease().span, maxSessionSilence)
		isReplaced := s.readEvents(events, func(event Event) error {
			s.isStreaming.Store(true)
			delays.reset()
			if err := s.handleEvent(event); err != nil {
				s.report(err)
			}
			return nil
		})
		s.isStreaming.Store(false)
		sleep(s.ctx, delays.next(), nil)
		if !isReplaced {
			s.awaitReconnect()
		}
	}
}

// awaitReconnect waits until a random time after the next keepalive, but returns as soon as a claim
// is waiting. That way, when a member fails, its clients' stream handshakes don't delay their
// keepalives.
func (s *session) awaitReconnect() {
	select {
	case <-s.renewed: // discard a keepalive from before the failure
	default:
	}
	awaitUnlessQueued(s, s.renewed)
	s.client.transport.pacer.awaitReconnect(0, func(delay time.Duration) { awaitUnlessQueued(s, time.After(delay)) })
}

// awaitUnlessQueued blocks until done is ready, a claim is waiting, or the session ends.
func awaitUnlessQueued[T any](s *session, done <-chan T) {
	for !s.hasClaim(isQueued) {
		select {
		case <-s.streamWanted:
		case <-done:
			return
		case <-s.ctx.Done():
			return
		}
	}
}

func isQueued(c *claim) bool { return c.createRevision > c.lastGranted && c.valid.Err() == nil }

func (s *session) handleEvent(event Event) error {
	switch event.Name {
	case "ended":
		s.locked(func() { s.loseLocked(errSessionEnded) })
	case "session":
		var l listing
		if err := decodeJSON(event.Data, &l); err != nil {
			return err
		}
		s.updateClaims(l)
	case "granted", "lost":
		var data listedClaim
		if err := decodeJSON(event.Data, &data); err != nil {
			return err
		}
		s.locked(func() { s.updateClaimLocked(event.Name, data) })
	}
	return nil
}

func (s *session) updateClaimLocked(event string, data listedClaim) {
	claim := s.claims[data.ID]
	switch {
	case claim == nil:
	case event == "granted":
		claim.noteGrantLocked(data.Token)
	case event == "lost":
		claim.noteLossLocked(data.CreateRevision, strings.Trim(data.Reason+": "+data.Detail, ": "))
	}
}
