package quorate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"
)

// claimSpec describes what a caller wants to acquire.
type claimSpec struct {
	resource resource
	body     object
	// semaphore is nil for other kinds of resource.
	semaphore *Semaphore
	// scope is canceled to tell a leader to stop. The claim itself stays in place.
	scope context.Context
}

type claimResponse struct {
	CreateRevision int64  `json:"create_revision"`
	Token          int64  // 0 while waiting
	Key            string `json:"etcd_key"`
}

// acquire acquires a single lock, permit, or leadership.
func (c *Client) acquire(caller context.Context, spec claimSpec, o lockOptions) (Held, error) {
	ctx, cancel := c.waitContext(caller, o.limit)
	defer cancel()
	claim, err := c.claim(ctx, spec, o)
	if err != nil {
		return nil, err
	}
	return held{newHandle(caller, o.holdAtMost, claim), claim}, nil
}

// claim waits for a claim to be granted. If the claim is lost in the meantime, we rejoin the queue
// with a new one. After an error, we may still be withdrawing the claim in the background.
func (c *Client) claim(ctx context.Context, spec claimSpec, o lockOptions) (*claim, error) {
	if err := spec.resource.validate(); err != nil {
		return nil, err
	}
	if o.meta != nil {
		spec.body["meta"] = o.meta
	}
	leave := c.gates.enter(ctx, spec.resource, o.limit)
	defer leave()
	if spec.semaphore != nil && !spec.semaphore.isDeclared() {
		if err := spec.semaphore.declare(ctx); err != nil {
			return nil, err
		}
	}
	c.waiters.begin()
	defer c.waiters.end()
	for ctx.Err() == nil {
		claim := c.useSession().addClaim(ctx, spec)
		err := claim.await(ctx, o.limit)
		if err == nil {
			return claim, nil
		}
		if errors.Is(err, ErrLost) {
			claim.noteDisplaced()
		}
		go claim.release()
		sleep(ctx, releaseWait, claim.released)
		if spec.semaphore != nil && problemIn(err).Code == "semaphore-not-found" {
			err = spec.semaphore.declare(ctx)
		}
		if err != nil && !errors.Is(err, ErrLost) {
			return nil, err
		}
	}
	return nil, context.Cause(ctx)
}

// await blocks until the caller is the holder. If it returns ErrLost, the caller can try again with
// a new claim.
func (c *claim) await(ctx context.Context, limit waitLimit) error {
	for {
		if err := c.session.awaitSafeStreams(ctx); err != nil {
			return err
		}
		isLastTry := limit.remaining() == 0
		response, err := c.put(ctx, isLastTry)
		if err != nil {
			return err
		}
		if c.createRevision != 0 && c.createRevision != response.CreateRevision {
			c.noteDisplaced() // the claim was withdrawn, and this request recreated it
		}
		// The client may not know its own namespace, since a service token can supply it. The
		// claim's key starts with /NAMESPACE/, so we read it from there.
		c.namespace, _, _ = strings.Cut(strings.TrimPrefix(response.Key, "/"), "/")
		c.session.locked(func() { c.noteResponseLocked(response) })
		if isHeld, err := c.accept(); isHeld || err != nil {
			return err
		}
		if isHeld, err := c.awaitGrant(ctx, limit); isHeld || err != nil {
			return err
		}
	}
}

func (c *claim) put(ctx context.Context, isLastTry bool) (result claimResponse, err error) {
	body := maps.Clone(c.body)
	body["keep_position"] = !isLastTry
	response, err := c.session.do(ctx, c.resource.claimRequest("PUT", c.id, body))
	// Only ErrHeld proves that the claim isn't queued. With any other rejection, an earlier attempt
	// may have succeeded without our knowledge.
	c.mayExist = c.mayExist || c.session.isOpened() && !errors.Is(err, ErrHeld)
	if errors.Is(err, ErrHeld) {
		notify(c.session.scanWanted)
	}
	if problemIn(err).Code == "claim-lost" {
		return result, fmt.Errorf("%w: %w", ErrLost, err)
	} else if err != nil {
		return result, err
	}
	return result, decodeJSON(response.Body, &result)
}

// awaitGrant waits for the grant on the session's stream, so it doesn't need another connection. It
// returns false when the caller has to poll a member, which happens at the wait limit and after
// each keepalive interval while the stream is down.
func (c *claim) awaitGrant(ctx context.Context, limit waitLimit) (isHeld bool, err error) {
	s := c.session
	notify(s.streamWanted)
	notify(s.scanWanted)
	for {
		hasTimedOut := false
		select {
		case <-c.updated:
		case <-c.valid.Done():
		case <-time.After(min(limit.remaining(), s.currentLease().interval)):
			hasTimedOut = true
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
		if isHeld, err := c.accept(); isHeld || err != nil || limit.remaining() == 0 {
			return isHeld, err
		}
		if hasTimedOut && !c.hasWarned && s.hasClaim(c.waitsFor) {
			c.hasWarned = true
			s.client.observer.logger.Warn("quorate: still waiting for lock; it is held in this process",
				"resource", c.resource.String(), "after", s.currentLease().interval)
		}
		if hasTimedOut && !s.isStreaming.Load() {
			return false, nil
		}
	}
}

func (c *claim) waitsFor(other *claim) bool { return other.hasHolder && other.resource == c.resource }
