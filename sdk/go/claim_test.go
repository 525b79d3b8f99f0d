package quorate

import (
	"context"
	"errors"
	"testing"
)

func TestLateEventsDoNotChangeANewerClaim(t *testing.T) {
	s := &session{client: &Client{}, ctx: t.Context(), claims: map[resource]*claim{}}
	c := s.addClaimLocked(claimSpec{resource: resource{"locks", "x"}}, nil)
	c.noteGrantLocked(5)
	if c.accept(claimResponse{Revision: 7}) {
		t.Fatal("the grant of an earlier claim counts")
	}
	c.noteLossLocked(7, "broken")
	if c.accept(claimResponse{Token: 7, Revision: 7}) {
		t.Fatal("a response counts although its loss came first")
	}
	c.noteGrantLocked(9)
	if !c.accept(claimResponse{Revision: 9}) {
		t.Fatal("a grant that came before the response does not count")
	}
	s.compareClaimsLocked(sessionState{Revision: 8})
	if c.ctx.Err() != nil {
		t.Fatal("an older list ends the claim")
	}
	s.compareClaimsLocked(sessionState{Revision: 10})
	if !errors.Is(context.Cause(c.ctx), ErrLost) {
		t.Fatal("a newer list without the claim does not end it")
	}
}

func TestReconcileKeepsTheLocksOfASet(t *testing.T) {
	s := &session{client: &Client{}, ctx: t.Context(), claims: map[resource]*claim{}}
	lock := resource{"locks", "x"}
	s.addClaimLocked(claimSpec{resource: resource{"lock-sets", "s"}, exclusive: []resource{lock}}, nil)
	s.compareClaimsLocked(sessionState{Claims: []claimState{{Resource: lock, Token: 5}}})
	if s.claims[lock] != nil {
		t.Fatal("the client releases a lock of its set")
	}
}
