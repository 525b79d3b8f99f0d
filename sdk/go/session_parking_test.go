package quorate

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var streamHeader = http.Header{"Content-Type": {streamType}, "Revision": {"1"}}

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
	return &http.Response{StatusCode: http.StatusOK, Header: streamHeader, Body: body}, nil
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
			s.client.waiters.begin()
			expectAfter(4, "PPP-")
			s.client.waiters.end()
			expectAfter(0, "xxx-")

			s.client.waiters.begin()
			expectAfter(1, "xxx-P")
			s.client.stopWithdrawals()
			expectAfter(1, "xxx-x-")
			s.client.waiters.end()
			expectAfter(1, "xxx-x--")
		})
	}
}

// endingMember ends each stream after sending these lines.
type endingMember string

func (lines endingMember) RoundTrip(*http.Request) (*http.Response, error) {
	body := io.NopCloser(strings.NewReader(string(lines)))
	return &http.Response{StatusCode: http.StatusOK, Header: streamHeader, Body: body}, nil
}

func TestLostPlaceStopsWithdrawalsOnlyAfterCutStream(t *testing.T) {
	const goaway = `{"event":"goaway"}` + "\n"
	for member, isCut := range map[http.RoundTripper]bool{
		endingMember("\n"):             true,
		&silentMember{}:                true,
		endingMember("\n" + goaway):    false,
		endingMember("<p>\n" + goaway): false, // the stream is parked by then
	} {
		synctest.Test(t, func(t *testing.T) {
			q := newResolvingClient(t, nil, WithEndpoints("127.0.0.1:1"), WithTransport(member))
			s := &session{ctx: t.Context(), client: q, claims: map[string]*claim{}}
			q.waiters.begin()
			defer q.waiters.end()
			queued := s.addClaim(t.Context(), claimSpec{})
			s.readEvents(q.transport.newStream("sessions/1/events", resuming, nil), func(Event) error { return nil })
			synctest.Wait()
			s.addClaim(t.Context(), claimSpec{}).noteDisplaced()
			if q.withdrawals.Err() != nil {
				t.Errorf("%#v: a later claim stopped withdrawals", member)
			}
			queued.noteDisplaced()
			if hasStopped := q.withdrawals.Err() != nil; hasStopped != isCut {
				t.Errorf("%#v: withdrawals have stopped: %v", member, hasStopped)
			}
		})
	}
}
