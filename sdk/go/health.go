package quorate

import (
	"context"
	"errors"
	"time"
)

const (
	healthInterval = time.Second
	// healthTolerance is how long a check may keep failing. A single lost request must not roll
	// back a release or depose a leader.
	healthTolerance = 10 * time.Second
	// healthRestored is how much tolerance each pass restores. Restoring all of it would hide a
	// service that fails most of the time.
	healthRestored  = 100 * time.Millisecond
	unhealthyPrefix = "health check failed: "
)

// Health is an option for [Config] and [Election.Run] that checks whether the service is working,
// as in quorate.Health(db.PingContext). Without it, neither can notice a service that hangs.
//
// The client calls the check in the background, and again one second after each call returns. It
// tolerates failing or hanging calls until they add up to 10 seconds, and each pass earns back 0.1
// seconds. The check's context is canceled when the client no longer needs the result.
type Health func(context.Context) error

func (h Health) applyToConfig(o *configOptions) { o.health = h }

func (h Health) applyToRun(o *runOptions) { o.health = h }

// healthChecks calls a health check and keeps track of its tolerance.
type healthChecks struct {
	check     Health
	tolerance time.Duration
	onFailure func()      // called after each failing call; may be nil
	onOverdue func(error) // called with the last failure at the deadline; may be nil
}

type healthResult struct {
	began time.Time
	err   error
}

// awaitPass waits for the check to pass, even beyond the deadline, and returns the tolerance that
// is left. If ctx is done first, it returns false without waiting for a call in progress.
func (h healthChecks) awaitPass(ctx context.Context, deadline time.Time) (left time.Duration, hasPassed bool) {
	results := make(chan healthResult)
	go h.callUntilPass(ctx, results)
	overdue := time.After(time.Until(deadline))
	last := healthResult{err: errors.New("timed out")}
	for last.err != nil {
		select {
		case <-ctx.Done():
			return 0, false
		case <-overdue:
			if h.onOverdue != nil {
				h.onOverdue(last.err)
			}
		case last = <-results:
			if last.err != nil && h.onFailure != nil {
				h.onFailure()
			}
		}
	}
	return min(h.tolerance, deadline.Sub(last.began)+healthRestored), true
}

func (h healthChecks) callUntilPass(ctx context.Context, results chan<- healthResult) {
	for ctx.Err() == nil {
		result := healthResult{began: time.Now()}
		result.err = recovered(func() error { return h.check(ctx) })
		select {
		case results <- result:
		case <-ctx.Done():
		}
		if result.err == nil {
			return
		}
		sleep(ctx, healthInterval, nil)
	}
}
