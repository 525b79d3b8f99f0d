package quorate

import (
	"cmp"
	"context"
	"errors"
	"net/http"
)

// acquire is the path of all locks, permits and leaderships.
func (c *Client) acquire(caller context.Context, spec claimSpec, o lockOptions) (Held, error) {
	for _, r := range spec.resources() {
		if err := r.validate(); err != nil {
			return nil, err
		}
	}
	if held, err := c.reenter(caller, spec, o); held != nil || err != nil {
		return held, err
	}
	if o.meta != nil {
		spec.body["meta"] = o.meta
	}
	ctx, cancel := c.waitContext(caller, o.limit)
	defer cancel()
	if len(spec.exclusive) == 0 {
		// Callers can hold this together. So only waiters queue, and each gets its last try.
		if leave, err := c.gates.enter(ctx, spec.resource, o.limit); err == nil {
			defer leave()
		}
	}
	for ctx.Err() == nil {
		claim, err := c.beginClaim(ctx, spec, o.limit)
		if err != nil {
			return nil, err
		}
		if err = claim.await(ctx, o.limit); err == nil {
			return newHeld(caller, claim, o), nil
		}
		go claim.release(caller)
		sleep(ctx, releaseWait, claim.released)
		if spec.create != nil && problemIn(err).Code == "semaphore-not-found" {
			err = spec.create(ctx)
		}
		if err != nil && !errors.Is(err, ErrLost) {
			return nil, err
		}
	}
	return nil, context.Cause(ctx)
}

// beginClaim passes the gates and selects a session. The claim keeps both until its release.
func (c *Client) beginClaim(ctx context.Context, spec claimSpec, limit waitLimit) (*claim, error) {
	leaveGates, err := c.enterGates(ctx, spec.exclusive, limit)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.useSessionLocked(spec.resources()).addClaimLocked(spec, leaveGates), nil
}

// enterGates passes the gates of all resources, or of none.
func (c *Client) enterGates(ctx context.Context, resources []resource, limit waitLimit) (leave func(), err error) {
	if len(resources) == 0 {
		return func() {}, nil
	}
	leaveFirst, err := c.gates.enter(ctx, resources[0], limit)
	if errors.Is(err, ErrTimeout) {
		var state struct{ Holder, Leader *Holder }
		err = c.transport.fetch(ctx, resources[0].request("GET", "", nil), &state)
		return nil, cmp.Or(err, heldError(resources[0], cmp.Or(state.Holder, state.Leader)))
	}
	if err != nil {
		return nil, err
	}
	leaveRest, err := c.enterGates(ctx, resources[1:], limit)
	if err != nil {
		leaveFirst()
		return nil, err
	}
	return func() {
		leaveRest()
		leaveFirst()
	}, nil
}

func heldError(r resource, holder *Holder) error {
	return &Problem{Status: http.StatusConflict, Code: "lock-held", Detail: r.String() + " is not free", Holder: holder}
}
