package quorate

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"
)

// releaseWait is how long a caller waits for a release before leaving it to finish in the
// background.
const releaseWait = time.Second

// claim represents one caller's place in a resource's wait queue, and later its hold on that
// resource.
//
// Every claim gets a fresh ID, which is only reused for retries of that claim, so a delayed request
// can't affect another claim. An event may arrive before the response, or refer to a withdrawn
// attempt with the same ID. We therefore only count an event if its revision matches the one in the
// latest response.
type claim struct {
	claimSpec
	id       string
	session  *session
	trace    context.Context // the caller's values, without cancellation
	valid    context.Context // canceled if the claim or session is lost
	lose     context.CancelCauseFunc
	updated  chan struct{}
	released chan struct{}

	// These fields are only written by the acquiring goroutine.
	namespace string
	mayExist  bool // possibly created, so it needs releasing
	hasWarned bool

	// The remaining fields are guarded by the client's mutex.
	createRevision int64 // from the latest response; the fencing token once granted
	lastGranted    int64 // highest create revision reported as granted
	lastLost       int64 // highest create revision reported as lost
	wasCut         bool  // a stream ended in a way that may have withdrawn the claim
	hasHolder      bool  // work may still be running, even after a loss

	stopWatching func() // cancels what accept scheduled for the holder
}

// addClaim creates a claim, which takes ownership of one use of the session. The ID goes into the
// claim table before the first request is sent, so a keepalive can never make the claim look like a
// stray.
func (s *session) addClaim(caller context.Context, spec claimSpec) *claim {
	c := &claim{
		claimSpec: spec,
		id:        s.id + "." + strings.ToLower(rand.Text()),
		session:   s,
		trace:     context.WithoutCancel(caller),
		updated:   make(chan struct{}, 1),
		released:  make(chan struct{}),
	}
	c.valid, c.lose = context.WithCancelCause(s.ctx)
	s.locked(func() { s.claims[c.id] = c })
	return c
}

// hasClaim reports whether any of the session's claims satisfies test, which runs with the client's
// mutex held.
func (s *session) hasClaim(test func(*claim) bool) bool {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	for _, claim := range s.claims {
		if test(claim) {
			return true
		}
	}
	return false
}

func (c *claim) noteResponseLocked(response claimResponse) {
	c.createRevision = response.CreateRevision
	c.noteGrantLocked(response.Token)
	c.noteLossLocked(c.lastLost, "the claim was removed before the response arrived")
}

func (c *claim) noteGrantLocked(token int64) {
	c.lastGranted = max(c.lastGranted, token)
	// Only one claim can have a given ID at a time, so a grant means that all earlier claims with
	// this ID are gone.
	c.noteLossLocked(c.lastGranted-1, "the claim was replaced by a delayed request")
	notify(c.updated)
}

// noteLossLocked records that every claim with this ID is gone from the cluster if it was created
// at or before revision upTo. The reason is empty if none was given.
func (c *claim) noteLossLocked(upTo int64, reason string) {
	c.lastLost = max(c.lastLost, upTo)
	if c.createRevision != 0 && c.createRevision <= upTo {
		c.lose(lost(cmp.Or(reason, "the claim is no longer attached to the session")))
		c.dismissHolderLocked()
	}
}

// accept makes the caller the holder if the claim has been granted.
func (c *claim) accept() (isHeld bool, err error) {
	s := c.session
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	// We check while holding the mutex, so a session that terminates afterward will see the holder
	// and wait for it.
	err = cmp.Or(s.checkLocked(), context.Cause(c.valid))
	if err != nil || c.createRevision == 0 || c.createRevision != c.lastGranted {
		return false, err
	}
	c.hasHolder = true
	longHeld := time.AfterFunc(longHold, func() { notify(s.streamWanted) })
	stopLogging := context.AfterFunc(c.valid, func() {
		longHeld.Stop()
		if c.check() != nil {
			s.client.observer.logger.Warn("quorate: lock lost", "resource", c.resource.String(), "reason", lossOf(c.valid))
		}
	})
	c.stopWatching = func() {
		longHeld.Stop()
		stopLogging()
	}
	s.holds.Add(1)
	s.client.work.begin()
	return true, nil
}

// check returns the reason the claim was lost, or nil if it wasn't.
func (c *claim) check() error {
	s := c.session
	isClosing := s.check() != nil && context.Cause(c.valid) == ErrClosed
	// If the client is closing, the term is ending normally, as long as we're sure that the session
	// hasn't expired.
	if isClosing && c.resource.isElection() && s.currentLease().untilDeadline(uptime()) > 0 {
		return nil
	}
	return lossOf(c.valid)
}

// dismissHolderLocked starts releasing the claim once its holder has stopped or is no longer
// protected.
func (c *claim) dismissHolderLocked() {
	if c.hasHolder {
		c.hasHolder = false
		c.stopWatching()
		c.session.endHold()
		c.session.client.work.end()
		go c.release()
	}
}

// release deletes the claim from the cluster, unless the session was lost, and removes it from the
// claim table.
func (c *claim) release() {
	s := c.session
	c.lose(errReleased)
	if c.mayExist {
		isFinal := isAbsent
		if c.createRevision == 0 {
			// No member accepted the claim. The same cause, such as an invalid name, could also
			// make the deletion fail forever, so we treat any rejection as final. If the claim does
			// exist, a keepalive will reveal it as a stray.
			isFinal = func(problem Problem) bool { return problem.Code != "" }
		}
		s.release(c.trace, c.resource.claimRequest("DELETE", c.id, nil), isFinal)
	}
	s.locked(func() { delete(s.claims, c.id) })
	s.endUse()
	close(c.released)
}

// Token implements [Held].
func (c *claim) Token() int64 { return c.createRevision }

// Fence implements [Fencer].
func (c *claim) Fence() string {
	item := fmt.Sprintf("%s;ns=%q;token=%d", displayString(c.resource.name), c.namespace, c.Token())
	switch {
	case c.resource.isElection():
		return item + `;kind="election"`
	case c.resource.kind == "locks":
		return item
	default:
		return ""
	}
}
