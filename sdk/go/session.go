package quorate

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// idleTimeout is how long an unused session stays open in case another call needs it.
const idleTimeout = time.Minute

// lostQuery makes a session's deletion appear as "abandoned" in the lock history.
const lostQuery = "?lost=true"

var errUnused = errors.New("quorate: the session is no longer in use")

// session owns claims and deliveries. Its context is canceled before any member can expire it.
type session struct {
	client *Client
	id     string
	ctx    context.Context
	end    context.CancelCauseFunc
	report func(error)

	// These fields are only written while the session opens.
	exists bool           // a member has confirmed the session
	scope  string         // identifies the cluster and namespace
	socket *sessionSocket // nil without a session directory

	// holds counts everything that must finish before the session is deleted: run itself, plus any
	// handles and handlers that may still be working. Holders only start under the client's mutex,
	// and only while ctx isn't done.
	holds            atomic.Int64
	hasTakenMessages atomic.Bool // true if there may be deliveries
	isStreaming      atomic.Bool
	parkableStreams  activity // open connections whose closing withdraws queued claims
	newestListing    atomic.Pointer[listing]

	mayOpen      chan struct{} // closed once any backoff after a missed deadline ends
	opened       chan struct{}
	closed       chan struct{}
	skipBackoff  chan struct{} // tells open that a caller has used half its time
	renewalDue   chan struct{}
	streamWanted chan struct{} // signaled by a waiting or long-held claim
	scanWanted   chan struct{} // signaled when someone else holds a lock that we want

	openingFailure atomic.Pointer[failure] // why the last attempt to open the session failed
	renewed        chan struct{}           // notifies the stream of a keepalive
	listed         chan struct{}           // notifies releaseStrays of a keepalive

	// The fields below are guarded by the client's mutex.
	lease      lease
	users      int
	idle       *time.Timer
	claims     map[string]*claim // keyed by ID
	deliveries map[deliveryID]bool
	takes      map[chan struct{}]resource // each is closed when its request finishes
}

// newSession returns a session that opens in the background. The caller is responsible for ending
// it.
func (c *Client) newSession() *session {
	s := &session{
		client:       c,
		id:           fmt.Sprintf("%x", 1+rand.Int64N(math.MaxInt64)),
		report:       c.observer.reporter("session"),
		mayOpen:      make(chan struct{}),
		opened:       make(chan struct{}),
		closed:       make(chan struct{}),
		skipBackoff:  make(chan struct{}, 1),
		renewalDue:   make(chan struct{}, 1),
		streamWanted: make(chan struct{}, 1),
		scanWanted:   make(chan struct{}, 1),
		renewed:      make(chan struct{}, 1),
		listed:       make(chan struct{}, 1),
		claims:       map[string]*claim{},
		deliveries:   map[deliveryID]bool{},
		takes:        map[chan struct{}]resource{},
	}
	s.ctx, s.end = context.WithCancelCause(c.lifetime)
	s.holds.Add(1)
	c.openSessions.run(s.run)
	return s
}

// useSession returns the shared session, and keeps it open until the caller calls endUse.
func (c *Client) useSession() *session {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Check the session before incrementing users, so that this call doesn't count as a user of a
	// session that expired while the process was frozen.
	if c.session == nil || c.session.checkLocked() != nil {
		c.session = c.newSession()
		c.session.idle = time.AfterFunc(idleTimeout, c.session.endIfUnused)
	}
	c.session.users++
	return c.session
}

func (s *session) endUse() {
	s.locked(func() {
		s.users--
		s.idle.Reset(idleTimeout)
	})
}

func (s *session) endIfUnused() {
	s.locked(func() {
		if s.users == 0 {
			s.end(errUnused)
		}
	})
}

// discard ends a session that has a single user, and waits briefly for it to be deleted.
func (s *session) discard(ctx context.Context) {
	s.end(errUnused)
	sleep(ctx, releaseWait, s.closed)
}

func (s *session) locked(change func()) {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	change()
}

func (s *session) isOpened() bool { return isClosed(s.opened) }

// awaitOpening blocks until the session is open. Whenever half of ctx's remaining time has passed,
// it cuts the session's backoff short to leave time for the caller's actual request.
func (s *session) awaitOpening(ctx context.Context) error {
	deadline, hasDeadline := ctx.Deadline()
	for hasDeadline && !s.isOpened() && ctx.Err() == nil {
		sleep(ctx, max(time.Until(deadline)/2, minBackoff), s.opened)
		if ctx.Err() == nil {
			notify(s.skipBackoff)
		}
	}
	err := await(ctx, s.opened)
	if last := s.openingFailure.Load(); last != nil && errors.Is(err, ErrUnavailable) {
		return endOfRetries(ctx, last.error)
	}
	return err
}

// do sends a request that depends on the session. If the session ends, it returns the cause.
func (s *session) do(ctx context.Context, r request) (*Response, error) {
	if r.err != nil {
		return nil, r.err
	}
	ctx, cancel := bind(ctx, s.ctx)
	defer cancel()
	if err := s.awaitOpening(ctx); err != nil {
		return nil, err
	}
	response, err := s.client.transport.do(ctx, r)
	return response, s.noteEnd(err)
}

// noteEnd ends the session locally if err shows that the members have already ended it.
func (s *session) noteEnd(err error) error {
	if problemIn(err).Code != "session-not-found" {
		return err
	}
	s.locked(func() { s.loseLocked(errSessionEnded) })
	return context.Cause(s.ctx)
}

// reportRejection reports an error from a keepalive or the stream, unless the session is over.
func (s *session) reportRejection(err error) {
	if s.noteEnd(err) != nil && s.ctx.Err() == nil {
		s.report(err)
	}
}

// release releases a claim or delivery, unless the session has been lost. It keeps trying briefly
// after the client is closed. We can't rely on the session being deleted, because another holder
// may keep it around until it expires.
func (s *session) release(trace context.Context, r request, isFinal func(Problem) bool) {
	ctx, cancel := bind(trace, s.ctx)
	defer cancel()
	s.sendUntilConfirmed(ctx, r, isFinal)
	if context.Cause(ctx) == ErrClosed {
		ctx, cancel := context.WithTimeout(trace, briefWait)
		defer cancel()
		s.sendUntilConfirmed(ctx, r, isFinal)
	}
}

// sendUntilConfirmed retries a release request until a member confirms it, the rejection is final,
// or ctx is done.
func (s *session) sendUntilConfirmed(ctx context.Context, r request, isFinal func(Problem) bool) {
	retry(ctx, s.report, func() error {
		if err := s.client.transport.fetch(ctx, r.unpaced(), nil); !isFinal(problemIn(err)) {
			return err
		}
		return nil
	})
}

// isAbsent reports whether a member said that there's nothing to release. Responses from a proxy
// have no problem code, so we rule them out by requiring one.
func isAbsent(problem Problem) bool {
	isGone := problem.Status == http.StatusNotFound || problem.Status == http.StatusPreconditionFailed
	return isGone && problem.Code != ""
}

// request builds a request for the session resource itself.
func (s *session) request(method, suffix string, body any) request {
	return sessionRequest(method, s.id, suffix, body)
}

func sessionRequest(method, id, suffix string, body any) request {
	return request{method: method, path: "sessions/" + id + suffix, body: body, isUrgent: true}
}

func (s *session) run() {
	defer s.endHold()
	if err := s.open(); err != nil {
		s.end(err)
		return
	}
	endKeepalives := s.client.transport.endpoints.beginKeepalives()

	var tasks sync.WaitGroup
	tasks.Go(func() { s.prepare(&tasks) })
	tasks.Go(func() { repeat(s.ctx, s.report, s.renewWhenDue) })
	tasks.Go(func() { repeat(s.ctx, s.report, s.releaseStrays) })
	tasks.Go(s.watchEvents)
	s.watchLease()
	endKeepalives()

	cause := context.Cause(s.ctx)
	if errors.Is(cause, ErrLost) {
		s.client.observer.logger.Warn("quorate: session lost", "session", s.id, "reason", cause)
		s.client.observer.setState(Lost)
	}
	if cause == errSessionEnded {
		// These claims no longer protect anything, so a drain doesn't need to wait for them.
		s.updateClaims(listing{Revision: math.MaxInt64, Complete: true})
	}
	tasks.Wait()
}

// prepare clears away the sessions that this one replaces, and then lets its users in.
func (s *session) prepare(tasks *sync.WaitGroup) {
	if err := s.joinSessionDir(); err != nil {
		s.end(err)
		return
	}
	s.deletePredecessors()
	if s.socket != nil {
		scanned := make(chan struct{})
		tasks.Go(func() { s.scanForDeadProcesses(scanned) })
		select {
		case <-scanned:
		case <-s.skipBackoff: // a deletion that keeps failing mustn't fail a call
		}
	}
	close(s.opened)
}

// endHold drops a hold, and deletes the session if that was the last one. We can't delete it any
// sooner, because deletion immediately lets the next holders in.
func (s *session) endHold() {
	if s.holds.Add(-1) == 0 {
		s.client.openSessions.run(s.delete)
	}
}

func (s *session) opening() request {
	return s.request("PUT", "", object{"name": s.client.options.name, "ttl": formatDuration(s.client.options.ttl)})
}

func (s *session) open() error {
	var backoff time.Duration
	s.locked(func() { backoff = time.Until(s.client.reopenAt) })
	if backoff > 0 {
		sleep(s.ctx, backoff, s.skipBackoff)
	}
	close(s.mayOpen)

	lease := lease{sent: uptime()}
	var opened struct {
		Scope      string
		IntervalMS int64 `json:"keepalive_interval_ms"`
		DeadlineMS int64 `json:"client_deadline_ms"`
	}
	opening := s.opening()
	opening.skipBackoff = s.skipBackoff
	opening.update = func(r *request) { s.openingFailure.Store(new(r.lastFailure)) }
	if err := s.client.transport.fetch(s.ctx, opening, &opened); err != nil {
		return err
	}
	if opened.IntervalMS <= 0 {
		return invalid("the member's version is too old for this SDK")
	}
	lease.interval = time.Duration(opened.IntervalMS) * time.Millisecond
	lease.span = time.Duration(opened.DeadlineMS) * time.Millisecond
	// Any of our attempts could have opened the session, so we measure the lease from the first
	// attempt. If opening was slow, the lease won't have much time left, so we renew it before
	// anyone depends on it.
	if lease.untilKeepalive(uptime()) <= 0 {
		response, err := s.client.transport.do(s.ctx, s.request("POST", "/keepalive", nil).unpaced())
		if err != nil {
			return s.noteEnd(err)
		}
		lease.sent = response.sentAt
	}
	s.exists, s.scope = true, opened.Scope
	s.locked(func() {
		s.lease = lease
		s.client.reopenAt = time.Time{}
	})
	return nil
}

// delete deletes the session on the server, so that other clients don't have to wait for it to
// expire.
func (s *session) delete() {
	defer close(s.closed)
	if s.socket != nil {
		// The socket goes last, so if we exit first, another process can finish the deletion.
		defer s.socket.remove()
	}
	if !s.exists || context.Cause(s.ctx) == errSessionEnded {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), s.client.options.ttl)
	defer cancel()
	// Once the client is closed, only keep trying for as long as Close can wait.
	stop := context.AfterFunc(s.client.lifetime, func() { time.AfterFunc(stopWait+closeTimeout, cancel) })
	defer stop()
	if s.hasTakenMessages.Load() {
		ctx, cancel := context.WithTimeout(ctx, briefWait)
		defer cancel()
		s.returnAbortedTakes(ctx)
	}
	query := ""
	if s.hasMissedDeadline() {
		query = lostQuery
	}
	deletion := s.request("DELETE", query, nil)
	s.sendUntilConfirmed(ctx, deletion, isAbsent)
	if ctx.Err() != nil {
		s.locked(func() { s.client.overdueDeletions = append(s.client.overdueDeletions, deletion) })
	}
}

// deletePredecessors retries any session deletions that didn't get through during an outage. It
// runs after a session has opened, which tells us that the members are back.
//
// Sessions don't expire without a quorum, and a new leader resets each of them to its full TTL, so
// the client would otherwise block on its own old locks.
func (s *session) deletePredecessors() {
	var deletions []request
	s.locked(func() { deletions, s.client.overdueDeletions = s.client.overdueDeletions, nil })
	for _, deletion := range deletions {
		// If the deletion is rejected, the session will just expire.
		_ = s.client.transport.fetch(s.ctx, deletion.unpaced(), nil)
	}
}
