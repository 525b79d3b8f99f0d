package quorate

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// releaseHealth runs the application's health check for one release and reports each change in
// status.
type releaseHealth struct {
	applier  *applier
	trial    *trial
	status   string // the last status reported
	onReport func()
}

// run repeats the check until it passes, and then keeps checking for as long as the release is
// being rolled out.
func (h *releaseHealth) run() {
	ctx, cancel := context.WithCancel(h.trial.ctx)
	// Closing waits for the first result. Once we have that result, we stop checking as soon as
	// shutdown starts, so that a service isn't reported as unhealthy just because it's shutting
	// down.
	h.onReport = sync.OnceFunc(func() {
		h.applier.underWay.end()
		go func() {
			_ = await(ctx, h.applier.intake.Done())
			cancel()
		}()
	})
	defer h.onReport()
	checks := h.newChecks(ctx)
	for deadline := h.trial.deadline; ; {
		left, hasPassed := checks.awaitPass(ctx, deadline)
		if !hasPassed {
			return
		}
		if h.status != statusApplied {
			left = checks.tolerance
			h.set(ctx, statusApplied)
		}
		sleep(ctx, healthInterval, nil)
		for !h.trial.inRollout.Load() && ctx.Err() == nil {
			_ = await(ctx, h.trial.changed)
		}
		deadline = time.Now().Add(left)
	}
}

func (h *releaseHealth) newChecks(ctx context.Context) healthChecks {
	return healthChecks{
		check:     h.applier.health,
		tolerance: min(healthTolerance, h.applier.applyTimeout),
		onFailure: func() {
			if h.status == "" {
				h.set(ctx, statusApplying)
			}
		},
		onOverdue: func(err error) {
			h.status = statusFailed
			h.applier.reporter.setFailed(ctx, h.trial.version, unhealthyPrefix, err)
			h.applier.report(fmt.Errorf("%s%w", unhealthyPrefix, err))
			h.onReport()
		},
	}
}

func (h *releaseHealth) set(ctx context.Context, status string) {
	h.status = status
	h.applier.reporter.set(ctx, h.trial.version, status)
	h.onReport()
}
