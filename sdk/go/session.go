package quorate

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"
)

// sessionLinger is how long an unused session waits for the next call.
const sessionLinger = time.Second

var errUnused = errors.New("quorate: the session is not used any more")

// A session owns claims and deliveries. Its context ends before any member can end it.
type session struct {
	client *Client
	id     string
	ctx    context.Context
	end    context.CancelCauseFunc
	report func(error)

	// inUse ends when the client may free the session's claims and deliveries. After a missed
	// deadline, that is later than ctx, because holders and handlers need time to stop.
	inUse  context.Context
	vacate context.CancelFunc

	opened        chan struct{}
	closed        chan struct{}
	userLeft      chan struct{}
	reconcileSoon chan struct{}

	// The client's mutex guards the rest.
	lease      lease
	users      int
	idle       *time.Timer
	claims     map[resource]*claim
	retired    map[resource]bool // A late request could harm the next claim on these.
	deliveries map[deliveryID]bool
	takes      map[chan struct{}]resource // Each channel closes when its request has ended.
	hasWorked  bool                       // The session may have deliveries.
}

// newSession opens a session in the background. The caller ends it.
func (c *Client) newSession() *session {
	s := &session{
		client:        c,
		id:            fmt.Sprintf("%x", 1+rand.Int64N(math.MaxInt64)),
		report:        c.observer.reporter("session"),
		opened:        make(chan struct{}),
		closed:        make(chan struct{}),
		userLeft:      make(chan struct{}, 1),
		reconcileSoon: make(chan struct{}, 1),
		claims:        map[resource]*claim{},
		retired:       map[resource]bool{},
		deliveries:    map[deliveryID]bool{},
		takes:         map[chan struct{}]resource{},
	}
	s.ctx, s.end = context.WithCancelCause(c.life)
	s.inUse, s.vacate = context.WithCancel(c.life)
	c.openSessions.begin()
	go s.run()
	return s
}

// useSession returns a shared session, which stays open until the caller calls unuse.
func (c *Client) useSession() *session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.useSessionLocked(nil)
}

// useSessionLocked selects a session that is free for these resources. Members keep one claim for
// each session and resource, so two callers in one session would both get the same permit.
func (c *Client) useSessionLocked(resources []resource) *session {
	c.sessions = slices.DeleteFunc(c.sessions, func(s *session) bool { return s.ctx.Err() != nil })
	index := slices.IndexFunc(c.sessions, func(s *session) bool {
		return !slices.ContainsFunc(resources, func(r resource) bool {
			return s.claims[r] != nil || s.retired[r]
		})
	})
	if index < 0 {
		index = len(c.sessions)
		c.sessions = append(c.sessions, c.newSession())
	}
	c.sessions[index].users++
	return c.sessions[index]
}

func (s *session) unuse() {
	s.locked(func() {
		s.users--
		if s.idle == nil {
			s.idle = time.AfterFunc(sessionLinger, s.endIfUnused)
		}
		s.idle.Reset(sessionLinger)
	})
	notify(s.userLeft)
}

func (s *session) endIfUnused() {
	s.locked(func() {
		if s.users == 0 {
			s.end(errUnused)
		}
	})
}

// discard ends a session that has one user, and waits briefly for its deletion.
func (s *session) discard(ctx context.Context) {
	s.end(errUnused)
	s.client.withdrawals.Store(s, nil)
	go func() {
		<-s.closed
		s.client.withdrawals.Delete(s)
	}()
	sleep(ctx, releaseWait, s.closed)
}

// finishWithdrawals waits for the deletion of the discarded sessions.
func (c *Client) finishWithdrawals(ctx context.Context) error {
	for s := range c.withdrawals.Range {
		if err := await(ctx, s.(*session).closed); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) locked(change func()) {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	change()
}

// do sends a request that needs the session. If the session ends, it returns the cause.
func (s *session) do(ctx context.Context, r request) (*Response, error) {
	if r.err != nil {
		return nil, r.err
	}
	ctx, cancel := bind(ctx, s.ctx)
	defer cancel()
	if err := await(ctx, s.opened); err != nil {
		return nil, err
	}
	response, err := s.client.transport.do(ctx, r)
	return response, s.noteEnd(err)
}

// noteEnd ends the session if err says that the members have done so.
func (s *session) noteEnd(err error) error {
	if problemIn(err).Code != "session-not-found" {
		return err
	}
	s.end(errSessionEnded)
	return context.Cause(s.ctx)
}

// confirm repeats a release until a member confirms it or ctx ends. It reports whether one attempt
// was enough, so that no other one can arrive late.
func (s *session) confirm(ctx context.Context, r request) (isClean bool) {
	attempts := 0
	retry(ctx, s.report, func() error {
		attempts++
		response, err := s.client.transport.do(ctx, r)
		isClean = attempts == 1 && err == nil && !response.isRetried
		problem := problemIn(err)
		isGone := problem.Status == http.StatusNotFound || problem.Status == http.StatusPreconditionFailed
		if isGone && problem.Code != "" {
			return nil
		}
		return err
	})
	return isClean
}

// request returns a request about the session itself.
func (s *session) request(method, suffix string, body any) request {
	return request{method: method, path: "sessions/" + s.id + suffix, body: body, isUrgent: true}
}

func (s *session) run() {
	defer s.client.openSessions.end()
	defer close(s.closed)
	defer s.vacate()
	if err := s.open(); err != nil {
		s.end(err)
		return
	}
	close(s.opened)

	var tasks sync.WaitGroup
	tasks.Go(func() { repeat(s.ctx, s.report, s.renewWhenDue) })
	tasks.Go(func() { repeat(s.ctx, s.report, s.reconcileWhenDue) })
	tasks.Go(s.followEvents)
	s.watchDeadline()

	if cause := context.Cause(s.ctx); errors.Is(cause, ErrLost) {
		s.client.observer.logger.Warn("quorate: session lost", "session", s.id, "reason", cause)
		s.client.observer.setState(Lost)
	}
	if s.hasMissedDeadline() {
		s.awaitUsers()
	}
	s.vacate()
	tasks.Wait()
	s.close()
}

func (s *session) open() error {
	options := s.client.options
	body := object{"name": options.name, "ttl": formatDuration(options.ttl)}
	if options.grace != nil {
		body["disconnect_grace"] = formatDuration(*options.grace)
	}
	lease := newLease(options.ttl, options.grace, readClocks())
	var opened struct{ ID string }
	if err := s.client.transport.fetch(s.ctx, s.request("PUT", "", body), &opened); err != nil {
		return err
	}
	if opened.ID != s.id {
		return invalid("the endpoint is not a member of Quorate")
	}
	// The lease counts from the first attempt, so a slow opening has used it up.
	if lease.untilKeepalive(readClocks()) <= 0 {
		response, err := s.client.transport.do(s.ctx, s.request("POST", "/keepalive", nil))
		if err != nil {
			return s.noteEnd(err)
		}
		lease.sent = response.sentAt
	}
	s.locked(func() { s.lease = lease })
	return nil
}

// close deletes the session, so that other clients need not wait until it expires.
func (s *session) close() {
	ctx, cancel := context.WithTimeout(s.client.cleanup, s.client.options.ttl)
	defer cancel()
	var hasWorked bool
	s.locked(func() { hasWorked = s.hasWorked })
	if hasWorked {
		// If this fails, a message that no handler saw loses one attempt.
		ctx, cancel := context.WithTimeout(ctx, minCallTime)
		defer cancel()
		_ = s.reconcile(ctx)
	}
	query := ""
	if s.hasMissedDeadline() {
		query = "?lost=true"
	}
	s.confirm(ctx, s.request("DELETE", query, nil))
}
