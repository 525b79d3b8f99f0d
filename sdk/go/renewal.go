package quorate

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	maxOpenKeepalives   = 3
	maxKeepaliveBackoff = 500 * time.Millisecond
)

var errOvertaken = errors.New("another endpoint answered a keepalive faster")

// renewal renews a session once, using hedged keepalives.
//
// Attempts have no timeout other than the session's deadline. Timing out would close the
// connection, and new handshakes from many clients would make a slow member even slower.
type renewal struct {
	session    *session
	transport  *transport
	hedgeDelay time.Duration
	pending    context.Context // canceled on confirmation or at the deadline
	finish     context.CancelFunc

	mu       sync.Mutex
	attempts int
	open     map[int]*endpoint // in-flight attempts, by number
}

// renew renews the session. It returns by the current deadline at the latest, and the next
// keepalive isn't due until then.
func (s *session) renew(untilDeadline time.Duration) {
	ctx, cancel := context.WithTimeout(s.ctx, untilDeadline)
	defer cancel()
	r := &renewal{
		session:    s,
		transport:  s.client.transport,
		hedgeDelay: untilDeadline / maxOpenKeepalives,
		open:       map[int]*endpoint{},
	}
	r.pending, r.finish = context.WithCancel(ctx)
	var senders sync.WaitGroup
	for count := 0; count < maxOpenKeepalives && r.isPending(); count++ {
		if count > 0 {
			r.transport.endpoints.lookUp(r.transport.endpoints.current().host)
			r.transport.observer.setState(Suspended)
		}
		senders.Go(func() { r.sendUntilConfirmed(ctx) })
		sleep(r.pending, r.hedgeDelay, nil)
	}
	senders.Wait()
}

func (r *renewal) isPending() bool { return r.pending.Err() == nil && r.session.check() == nil }

func (r *renewal) sendUntilConfirmed(ctx context.Context) {
	s := r.session
	request := s.request("POST", "/keepalive", nil)
	request.kind, request.header = keepalive, http.Header{}
	delays := backoff{limit: maxKeepaliveBackoff}
	for r.isPending() {
		number, route := r.beginAttempt()
		sentAt := uptime()
		response, err := r.transport.exchange(ctx, route, &request, nil)
		r.endAttempt(number)
		if err == nil {
			r.transport.endpoints.endDetour()
			s.locked(func() { s.lease.confirm(sentAt, uptime()) })
			s.noteKeepalive(response)
			if r.isPending() {
				r.finish()
				// After an election, all the healthy members answer at about the same time, so give
				// the current member a little longer before switching away from it.
				r.moveIfOvertaken(ctx, number, route, r.hedgeDelay/2)
			}
			return
		}
		switch next, err := r.transport.settle(&request, route, err); next {
		case logInAgain:
			r.moveIfOvertaken(ctx, number, route, 0) // logging in needs a responsive member
		case reportAndRetry:
			s.reportRejection(err)
		}
		sleep(r.pending, delays.next(), nil)
	}
}

// beginAttempt picks an endpoint that has no attempt in flight. It prefers the current endpoint,
// and otherwise rotates through the rest.
func (r *renewal) beginAttempt() (number int, chosen route) {
	r.mu.Lock()
	defer r.mu.Unlock()
	number = r.attempts
	r.attempts++
	ring, _ := r.transport.endpoints.ring()
	busy := slices.Collect(maps.Values(r.open))
	target := ring[0]
	for offset := 0; offset < len(ring) && slices.Contains(busy, target); offset++ {
		target = ring[(number+offset)%len(ring)]
	}
	r.open[number] = target
	return number, r.transport.endpoints.routeTo(target)
}

func (r *renewal) endAttempt(number int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.open, number)
}

// moveIfOvertaken switches to the endpoint that answered if, after waiting for margin, an earlier
// attempt is still in flight on the current endpoint.
func (r *renewal) moveIfOvertaken(ctx context.Context, number int, faster route, margin time.Duration) {
	current := r.transport.endpoints.current()
	if r.hasOpenAttemptBefore(number, current) {
		sleep(ctx, margin, nil)
	}
	if r.session.ctx.Err() == nil && r.hasOpenAttemptBefore(number, current) {
		r.transport.failOver(current.selection, faster.endpoint, errOvertaken)
	}
}

func (r *renewal) hasOpenAttemptBefore(number int, at route) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for other, target := range r.open {
		if other < number && target == at.endpoint {
			return true
		}
	}
	return false
}
