package quorate

import (
	"context"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// silentMember accepts streams and never sends a line. If it's frozen, it doesn't even respond.
type silentMember struct {
	isFrozen bool
	mu       sync.Mutex
	streams  []*http.Request
}

func (m *silentMember) RoundTrip(r *http.Request) (*http.Response, error) {
	m.mu.Lock()
	m.streams = append(m.streams, r)
	m.mu.Unlock()
	if m.isFrozen {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	body, writer := io.Pipe()
	context.AfterFunc(r.Context(), func() { writer.CloseWithError(r.Context().Err()) })
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {streamType}, "Revision": {"1"}}, Body: body}, nil
}

// states describes each stream so far as "P" (parked), "x" (closed), or "-" (closed, and opened
// without the header).
func (m *silentMember) states() (states string) {
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.streams {
		switch {
		case r.Context().Err() == nil:
			states += "P"
		case r.Header.Get("Quorate-On-Close") == "withdraw-queued":
			states += "x"
		default:
			states += "-"
		}
	}
	return states
}

func TestTimedOutStreamsStayParkedUntilNoClaimIsWaiting(t *testing.T) {
	for _, member := range []*silentMember{{}, {isFrozen: true}} {
		synctest.Test(t, func(t *testing.T) {
			s := &session{ctx: t.Context(), client: newResolvingClient(t, nil, WithEndpoints("127.0.0.1:1"), WithTransport(member))}
			events := s.client.transport.newStream("sessions/1/events", resuming, func(err error) { t.Error(err) })
			expectAfter := func(reads int, want string) {
				t.Helper()
				for range reads {
					s.readEvents(events, func(Event) error { return nil })
				}
				time.Sleep(time.Hour)
				if got := member.states(); got != want {
					t.Fatalf("frozen: %v, streams: %s, want %s", member.isFrozen, got, want)
				}
			}
			_, leave := s.client.waiters.enter()
			expectAfter(4, "PPP-")
			leave()
			expectAfter(0, "xxx-")

			noteDisplaced, leave := s.client.waiters.enter()
			noteDisplaced()
			expectAfter(1, "xxx--")
			leave()
			expectAfter(1, "xxx--x")
		})
	}
}
