package quorate

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	healthInterval = time.Second
	// healthTolerance is how long checks may fail after a pass. One lost request must not roll a
	// release back.
	healthTolerance = 10 * time.Second
	unhealthyPrefix = "the health check did not pass: "
)

// healthChecks call the program's health function for one release, and report each change.
type healthChecks struct {
	applier *applier
	trial   *trial
	status  string // of the last report
}

// run checks until the first pass, and then while the release is in a rollout.
func (h *healthChecks) run() {
	// A service that shuts down is not unhealthy.
	ctx, cancel := bind(h.trial.ctx, h.applier.client.intake)
	defer cancel()
	h.awaitPass(ctx, time.Until(h.trial.deadline))
	for h.awaitNextCheck(ctx) {
		h.awaitPass(ctx, min(healthTolerance, h.applier.applyTimeout))
	}
}

func (h *healthChecks) awaitNextCheck(ctx context.Context) bool {
	sleep(ctx, healthInterval, nil)
	for !h.trial.inRollout.Load() {
		if await(ctx, h.trial.changed) != nil {
			return false
		}
	}
	return ctx.Err() == nil
}

// awaitPass returns when a check has passed. After limit, it reports a failure, but keeps checking.
func (h *healthChecks) awaitPass(ctx context.Context, limit time.Duration) {
	results := make(chan error)
	go h.callUntilPass(ctx, results)
	overdue := time.After(limit)
	for err := errors.New("it did not return"); err != nil; {
		select {
		case <-ctx.Done():
			return
		case <-overdue:
			h.status = statusFailed
			h.applier.reporter.setFailed(ctx, h.trial.version, unhealthyPrefix, err)
			h.applier.report(fmt.Errorf("%s%w", unhealthyPrefix, err))
		case err = <-results:
			if err != nil && h.status == "" {
				h.set(ctx, statusApplying)
			}
		}
	}
	h.set(ctx, statusApplied)
}

func (h *healthChecks) callUntilPass(ctx context.Context, results chan<- error) {
	for ctx.Err() == nil {
		err := recovered(func() error { return h.applier.health(ctx) })
		select {
		case results <- err:
		case <-ctx.Done():
		}
		if err == nil {
			return
		}
		sleep(ctx, healthInterval, nil)
	}
}

func (h *healthChecks) set(ctx context.Context, status string) {
	if h.status != status {
		h.status = status
		h.applier.reporter.set(ctx, h.trial.version, status)
	}
}
