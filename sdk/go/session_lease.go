package quorate

import (
	"context"
	"errors"
	"time"
)

const (
	maxSessionSilence   = 20 * time.Second
	maxReconnectBackoff = 500 * time.Millisecond
	// leaseTick limits each sleep, because timers stop while the machine is suspended.
	leaseTick = 500 * time.Millisecond
)

var (
	errSessionEnded   = lost("the members have ended the session")
	errDeadlineMissed = lost("no member renewed the session in time")
)

// A lease knows until when no member can end a session. Its cases are in sdk/tests/deadlines.json.
//
// Members end a session one TTL after its last keepalive, or one disconnect grace after a stream
// has broken. That can happen unnoticed, right after a keepalive. Heartbeats of the stream prove
// nothing, because a member without a quorum sends them too.
type lease struct {
	ttl  time.Duration
	span time.Duration // from sent to the deadline
	sent moment        // of the newest confirmed keepalive, or of the opening
}

// newLease leaves a part of the TTL and of the grace, which may be nil, for holders to stop.
func newLease(ttl time.Duration, grace *time.Duration, sent moment) lease {
	span := ttl * 2 / 3
	if grace != nil {
		span = min(span, max(*grace, time.Second)*5/6)
	}
	return lease{ttl: ttl, span: span, sent: sent}
}

// confirm counts a keepalive from its sending, if its response has come before the deadline.
func (l *lease) confirm(sent, now moment) {
	if l.untilDeadline(now) > 0 && sent.monotonic >= l.sent.monotonic {
		l.sent = sent
	}
}

func (l lease) untilKeepalive(now moment) time.Duration { return l.span/2 - now.since(l.sent) }

func (l lease) untilDeadline(now moment) time.Duration { return l.span - now.since(l.sent) }

func (l lease) untilExpiry(now moment) time.Duration { return l.ttl - now.since(l.sent) }

func (s *session) currentLease() (current lease) {
	s.locked(func() { current = s.lease })
	return current
}

// check returns why an opened session has ended. It reads the clocks itself, because timers are
// late after a pause of the process.
func (s *session) check() error {
	if s.currentLease().untilDeadline(readClocks()) <= 0 {
		s.end(errDeadlineMissed)
	}
	return context.Cause(s.ctx)
}

func (s *session) hasMissedDeadline() bool { return s.check() == errDeadlineMissed }

func (s *session) watchDeadline() {
	for s.check() == nil {
		sleep(s.ctx, min(s.currentLease().untilDeadline(readClocks()), leaseTick), nil)
	}
}

// awaitUsers returns when all holders have released and all handlers have returned, when the TTL
// is over, or when the client closes.
func (s *session) awaitUsers() {
	for s.client.life.Err() == nil {
		var users int
		s.locked(func() { users = s.users })
		remaining := s.currentLease().untilExpiry(readClocks())
		if users == 0 || remaining <= 0 {
			return
		}
		sleep(s.client.life, min(remaining, leaseTick), s.userLeft)
	}
}

func (s *session) renewWhenDue() error {
	lease := s.currentLease()
	now := readClocks()
	if wait := lease.untilKeepalive(now); wait > 0 {
		sleep(s.ctx, min(wait, leaseTick), nil)
		return nil
	}
	if err := s.check(); err != nil {
		return err
	}
	s.renew(lease.untilDeadline(now))
	return nil
}

// followEvents keeps the session's stream open.
func (s *session) followEvents() {
	delays := backoff{limit: maxReconnectBackoff}
	for s.check() == nil {
		err := s.readEvents(delays.reset)
		if s.noteEnd(err) != nil && s.ctx.Err() == nil && !errors.As(err, new(*transientError)) {
			s.report(err)
		}
		sleep(s.ctx, delays.next(), nil)
		s.client.transport.reconnects.wait(s.ctx, s.needsStream)
	}
}

// needsStream reports whether a disconnect grace runs without the stream, or a waiter misses its grant.
func (s *session) needsStream() bool {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	for _, claim := range s.claims {
		if claim.token == 0 {
			return true
		}
	}
	return s.client.options.grace != nil
}

// readEvents reads one stream. Its end starts the disconnect grace, if the session has one. So
// neither a failover nor a missed deadline aborts such a stream.
func (s *session) readEvents(onLine func()) error {
	options := s.client.options
	source := stream{
		route: s.client.transport.endpoints.current.Load(),
		path:  "sessions/" + s.id + "/events",
		// Members send at least two lines in this time.
		silence: min(options.ttl*2/3, maxSessionSilence),
	}
	ctx := s.inUse
	if options.grace == nil {
		var cancel context.CancelFunc
		ctx, cancel = bind(s.ctx, source.route.streams)
		defer cancel()
	}
	return s.client.transport.read(ctx, source, func(event Event) bool {
		onLine()
		if s.check() == nil {
			if err := s.handleEvent(event); err != nil {
				s.report(err)
			}
		}
		return true
	})
}
