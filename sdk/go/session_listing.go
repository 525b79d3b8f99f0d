package quorate

import (
	"context"
	"fmt"
	"net/http"
	"sync"
)

// listing is a member's view of a session at some revision. It comes from a keepalive response, the
// session document, or the first event on a stream.
//
// If we know about a claim but the members don't, it has been lost. If the members know about a
// claim or delivery but we don't, it's a stray, left behind when a member executed a request we had
// already abandoned.
type listing struct {
	Revision   int64
	Complete   bool // if false, a missing claim means nothing
	Claims     []listedClaim
	Deliveries []deliveryID
}

// listedClaim is a claim in a listing. It's also the payload of claim events.
type listedClaim struct {
	ID             string
	Resource       resource
	CreateRevision int64 `json:"create_revision"`
	Token          int64 // 0 while waiting, and in keepalive responses
	Reason, Detail string
}

// updateClaims applies the listing's grants and losses to our local claims.
func (s *session) updateClaims(l listing) {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	created := map[string]int64{}
	for _, listed := range l.Claims {
		created[listed.ID] = listed.CreateRevision
		if claim := s.claims[listed.ID]; claim != nil && listed.Token != 0 {
			claim.noteGrantLocked(listed.Token)
		}
	}
	for id, claim := range s.claims {
		// Compare revisions, because a lagging member may not have the claim yet.
		if l.Complete && l.Revision >= claim.createRevision && created[id] != claim.createRevision {
			claim.noteLossLocked(claim.createRevision, "")
		}
	}
}

// noteKeepalive processes a keepalive response. It makes no requests, so it never delays a
// keepalive.
func (s *session) noteKeepalive(response *Response) {
	var l listing
	if err := decodeJSON(response.Body, &l); err != nil {
		s.report(err)
		return
	}
	s.updateClaims(l)
	s.newestListing.Store(&l)
	notify(s.listed)
	notify(s.renewed)
}

// releaseStrays waits for a keepalive and releases any strays listed in the response. If a release
// is rejected, the next keepalive will list that stray again.
func (s *session) releaseStrays() error {
	err := await(s.ctx, s.listed)
	if err != nil {
		return err
	}
	l := *s.newestListing.Load()
	if !l.Complete {
		if l, err = s.readListing(s.ctx); err != nil {
			return err
		}
		s.updateClaims(l)
	}
	for _, listed := range l.Claims {
		var isStray bool
		// Once an ID is removed from the map, it's never added back, so nobody can be working under
		// a claim that isn't in the map.
		s.locked(func() { isStray = s.claims[listed.ID] == nil })
		if isStray {
			s.releaseStray(s.ctx, listed.Resource.claimRequest("DELETE", listed.ID, nil))
		}
	}
	s.returnStrayDeliveries(s.ctx, l)
	return nil
}

func (s *session) readListing(ctx context.Context) (l listing, err error) {
	err = s.client.transport.fetch(ctx, s.request("GET", "", nil), &l)
	return l, s.noteEnd(err)
}

// returnAbortedTakes requeues any messages that were delivered to an aborted take. If this fails
// and there's no later keepalive, each of those messages loses one of its delivery attempts.
func (s *session) returnAbortedTakes(ctx context.Context) {
	// Writes commit in order, so once we've resent the request that opens the session, the listing
	// will reflect every aborted take. Skip this after a missed deadline, since we mustn't renew a
	// lost session.
	if !s.hasMissedDeadline() {
		response, err := s.client.transport.do(ctx, s.opening())
		if err == nil && response.Status == http.StatusCreated {
			s.end(errSessionEnded) // the request created a new, empty session with this ID
		}
	}
	if l, err := s.readListing(ctx); err == nil {
		s.returnStrayDeliveries(ctx, l)
	}
}

func (s *session) returnStrayDeliveries(ctx context.Context, l listing) {
	// A stopped worker can leave one for each of its takes, and it only waits briefly for them.
	var returning sync.WaitGroup
	for _, delivery := range l.Deliveries {
		returning.Go(func() {
			if s.isStray(ctx, delivery) {
				s.releaseStray(ctx, delivery.nack(object{"unhandled": true}))
			}
		})
	}
	returning.Wait()
}

func (s *session) releaseStray(ctx context.Context, r request) {
	s.client.observer.logger.Debug("quorate: releasing an orphaned claim or message", "path", r.path)
	if err := s.client.transport.fetch(ctx, r.unpaced(), nil); err != nil && ctx.Err() == nil && !isAbsent(problemIn(err)) {
		s.report(fmt.Errorf("%s: %w", r.path, err))
	}
}

// isStray reports whether the delivery is a stray, meaning that no handler has it and no in-flight
// request is about to receive it.
func (s *session) isStray(ctx context.Context, delivery deliveryID) (isStray bool) {
	var takes []chan struct{}
	s.locked(func() {
		isStray = !s.deliveries[delivery]
		for take, queue := range s.takes {
			if isStray && queue == delivery.Resource {
				takes = append(takes, take)
			}
		}
	})
	for _, take := range takes {
		if await(ctx, take) != nil {
			return false
		}
	}
	s.locked(func() { isStray = isStray && !s.deliveries[delivery] })
	return isStray
}
