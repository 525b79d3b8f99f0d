package quorate

import (
	"context"
	"errors"
	"net/http/httptrace"
	"time"
)

const (
	maxSessionSilence   = 20 * time.Second
	maxReconnectBackoff = 500 * time.Millisecond
	leaseTick           = 200 * time.Millisecond
	minPause            = 500 * time.Millisecond
)

var (
	errSessionEnded   = lost("the members have ended the session")
	errSessionExpired = lost("no member renewed the session in time")
)

// A lease knows until when no member can end a session.
//
// Members end it one TTL after its last keepalive, or one disconnect grace after its stream has
// broken. The client may not notice that break, so it counts the grace from the stream's last line.
type lease struct {
	safeTTL       time.Duration
	safeGrace     time.Duration
	safePause     time.Duration
	silence       time.Duration // Members send at least two lines in this time.
	lastKeepalive time.Time     // when the last successful one was sent
	lastHeartbeat time.Time
	lastRunning   time.Time
	lastPause     time.Time
	isDetached    bool // A member has ended the stream in order, which starts no grace.
}

// newLease leaves a part of both spans for messages that were long on their way.
func newLease(ttl, grace time.Duration, now time.Time) lease {
	grace = max(grace, time.Second) // Members send no more lines for a shorter one.
	safeTTL := ttl * 2 / 3
	return lease{
		safeTTL:       safeTTL,
		safeGrace:     grace * 5 / 6,
		silence:       min(safeTTL, grace/2, maxSessionSilence),
		safePause:     max(grace/6, minPause),
		lastKeepalive: now,
		lastRunning:   now,
	}
}

// noteRunning notices a pause of the process, during which lines age in a buffer.
func (l *lease) noteRunning(now time.Time) {
	if now.Sub(l.lastRunning) > l.safePause {
		l.lastPause = now
	}
	l.lastRunning = now
}

// noteLine counts a line of the stream. After a pause, a keepalive must succeed first.
func (l *lease) noteLine(now time.Time) {
	l.noteRunning(now)
	if !l.lastKeepalive.Before(l.lastPause) {
		l.lastHeartbeat = now
	}
}

func (l lease) deadline() time.Time { return l.firstEnd(l.safeTTL, l.safeGrace) }

func (l lease) renewalTime() time.Time { return l.firstEnd(l.safeTTL/2, l.safeGrace/2) }

func (l lease) firstEnd(ttl, grace time.Duration) time.Time {
	byTTL := l.lastKeepalive.Add(ttl)
	lastContact := l.lastKeepalive
	if l.lastHeartbeat.After(lastContact) {
		lastContact = l.lastHeartbeat
	}
	byDisconnect := lastContact.Add(grace)
	if l.isDetached || byTTL.Before(byDisconnect) {
		return byTTL
	}
	return byDisconnect
}

func (s *session) currentLease() (current lease) {
	s.locked(func() { current = s.lease })
	return current
}

// check returns why an opened session has ended. It reads the clock itself, because timers are
// late after a pause of the process.
func (s *session) check() error {
	if !time.Now().Before(s.currentLease().deadline()) {
		s.end(errSessionExpired)
	}
	return context.Cause(s.ctx)
}

func (s *session) watchDeadline() {
	for s.check() == nil {
		s.locked(func() { s.lease.noteRunning(time.Now()) })
		sleep(s.ctx, min(time.Until(s.currentLease().deadline()), leaseTick), nil)
	}
}

func (s *session) renewWhenDue() error {
	lease := s.currentLease()
	if wait := time.Until(lease.renewalTime()); wait > 0 {
		if !sleep(s.ctx, min(wait, lease.safeGrace/2), s.renewNow) {
			return nil // Heartbeats may have moved the time.
		}
	}
	// The other half of the time is for another member.
	return s.renew(min(time.Until(s.currentLease().deadline())/2, firstAttemptTimeout))
}

func (s *session) renew(attemptTimeout time.Duration) error {
	r := s.request("POST", "/keepalive", nil)
	r.attemptTimeout = attemptTimeout
	response, err := s.client.transport.do(s.ctx, r)
	if err != nil {
		return s.noteEnd(err)
	}
	s.locked(func() { s.lease.lastKeepalive = response.sentAt })
	return nil
}

// followEvents keeps the session's stream open. A failover does not abort it, because that would
// start the disconnect grace.
func (s *session) followEvents() {
	transport := s.client.transport
	ctx := httptrace.WithClientTrace(s.ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { s.attach() },
	})
	source := stream{path: "sessions/" + s.id + "/events", silence: s.currentLease().silence}
	delays := backoff{limit: maxReconnectBackoff}
	for s.check() == nil {
		source.route = transport.endpoints.current.Load()
		err := transport.read(ctx, source, func(event Event) bool {
			// After a pause of the process, the line may be old.
			if s.check() != nil {
				return false
			}
			delays.reset()
			s.locked(func() {
				s.lease.noteLine(time.Now())
				s.lease.isDetached = event.isFarewell()
			})
			if err := s.handleEvent(event); err != nil {
				s.report(err)
			}
			return true
		})
		if s.noteEnd(err) != nil && s.ctx.Err() == nil && !errors.As(err, new(*transientError)) {
			s.report(err)
		}
		notify(s.renewNow) // The grace may have begun some time ago.
		sleep(s.ctx, delays.next(), nil)
	}
}

// attach lets the grace count again, since a member may now open a stream that breaks unnoticed.
func (s *session) attach() {
	s.locked(func() {
		if s.lease.isDetached {
			s.lease.isDetached = false
			s.lease.lastHeartbeat = time.Now()
		}
	})
}
