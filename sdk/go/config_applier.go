package quorate

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

const defaultApplyTimeout = time.Minute

// applier hands the latest release to the application and reports the outcome.
//
// Calls to the application's callback never overlap, since a late one could undo a rollback. When a
// call times out, we report the failure but keep waiting for it to return.
type applier struct {
	configOptions
	client   *Client
	accept   func(release) error
	report   func(error)
	cache    configCache
	reporter *statusReporter

	intake           context.Context // canceled when the settings or client start closing
	watching         context.Context // canceled once closed
	stopIntake, stop context.CancelCauseFunc
	underWay         activity // tracks apply and its first health check

	newest  atomic.Pointer[release] // overwritten so the subscriber never waits for the application
	changed chan struct{}
	trial   atomic.Pointer[trial] // nil before the first release

	last       release // last one delivered, whether accepted or rejected
	isRejected bool
}

// trial represents the application's attempt to run with one release. Once its context is done, the
// trial stops reporting.
type trial struct {
	version   int64
	deadline  time.Time // time limit for apply and the first passing check
	ctx       context.Context
	end       context.CancelFunc
	inRollout atomic.Bool
	changed   chan struct{} // signaled after inRollout is written
}

func (a *applier) run() {
	for await(a.watching, a.changed) == nil {
		if rejection := a.takeNewest(a.watching); rejection != nil && rejection != ErrClosed {
			a.report(rejection)
		}
	}
}

// takeNewest offers the latest release to the application. A release that is being rolled out is
// announced first, so that a crash counts as a failure.
func (a *applier) takeNewest(ctx context.Context) error {
	// This has to come before we check intake. That way, close either prevents the release from
	// being applied or waits until it has been applied.
	a.underWay.begin()
	defer a.underWay.end()
	var announced release
	for a.watching.Err() == nil {
		next := *a.newest.Load()
		if !next.InRollout || !a.isNew(next) || next.isSameAs(announced) {
			return a.offer(next)
		}
		if a.intake.Err() != nil {
			break
		}
		// If next is withdrawn while we wait and the previous release comes back, we have to apply
		// and report that release again. Otherwise, the client would be stuck at "applying".
		a.last, announced = release{}, next
		a.beginTrial(next)
		a.reporter.announce(ctx, next)
	}
	return ErrClosed
}

// ReportFailure attributes a failure to the latest release that the application picked up, even if
// apply is still running.
func (a *applier) ReportFailure(err error) {
	if t := a.trial.Load(); t != nil && err != nil {
		t.end()
		a.reporter.setFailed(a.watching, t.version, "", err)
		a.reporter.flush(a.watching)
	}
}

func (a *applier) close() {
	a.stopIntake(ErrClosed)
	a.underWay.waitAtMost(briefWait)
	a.reporter.flush(a.watching)
	a.stop(ErrClosed)
	a.client.appliers.Delete(a)
}

func (a *applier) isNew(r release) bool { return !r.isAbsent() && !r.isSameAs(a.last) }

// offer delivers a release to the application if it's new, and caches it once it's both accepted
// and live.
func (a *applier) offer(next release) error {
	isNew, wasLive := a.isNew(next), a.last.isLive()
	a.last = next
	if next.isAbsent() {
		a.endTrial()
		return nil
	}
	if isNew {
		if err := a.apply(next); err != nil {
			return err
		}
	}
	t := a.trial.Load()
	t.inRollout.Store(next.InRollout)
	notify(t.changed)
	if !a.isRejected && next.isLive() && (isNew || !wasLive) {
		a.cache.store(next)
	}
	return nil
}

func (a *applier) apply(r release) error {
	if r.isStale {
		a.client.observer.logger.Warn("quorate: member has no quorum; the release may be stale", "path", a.reporter.path)
	}
	t := a.beginTrial(r)
	err := a.call(t, r)
	a.isRejected = err != nil
	if a.isRejected {
		a.reporter.setFailed(t.ctx, t.version, "", err)
	} else {
		a.reportWhenHealthy(t)
	}
	return err
}

// startFromCache applies a cached release. A rejection isn't reported, since the cache never
// contains a release that is being rolled out.
func (a *applier) startFromCache(cached release) error {
	if a.isRejected {
		// The application rejected the member's release. Don't overwrite the failure report,
		// because the rollout needs to see it.
		return a.call(a.trial.Load(), cached)
	}
	t := a.beginTrial(cached)
	err := a.call(t, cached)
	if err == nil {
		a.last = cached
		a.reportWhenHealthy(t)
	}
	return err
}

func (a *applier) call(t *trial, r release) error {
	reported := make(chan struct{})
	timer := time.AfterFunc(a.applyTimeout, func() {
		defer close(reported)
		text := fmt.Sprintf("the apply callback did not return within %v", a.applyTimeout)
		a.reporter.setFailed(t.ctx, t.version, text, nil)
		a.report(errors.New(text))
	})
	err := a.accept(r)
	if !timer.Stop() {
		// Wait for the timeout to be reported, or that report could overwrite the result.
		<-reported
	}
	return err
}

// reportWhenHealthy reports a release as applied once its health check first passes, or immediately
// if there is no health check.
func (a *applier) reportWhenHealthy(t *trial) {
	if a.health == nil {
		a.reporter.set(t.ctx, t.version, statusApplied)
		return
	}
	a.underWay.begin()
	go (&releaseHealth{applier: a, trial: t}).run()
}

func (a *applier) beginTrial(r release) *trial {
	a.endTrial()
	t := &trial{version: r.Version, deadline: time.Now().Add(a.applyTimeout), changed: make(chan struct{}, 1)}
	t.ctx, t.end = context.WithCancel(a.watching)
	a.trial.Store(t)
	return t
}

func (a *applier) endTrial() {
	if t := a.trial.Load(); t != nil {
		t.end()
	}
}
