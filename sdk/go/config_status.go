package quorate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const nameRetryInterval = time.Second

const (
	statusApplying = "applying"
	statusApplied  = "applied"
	statusFailed   = "failed"
)

// hiddenError replaces the application's errors in reports, since anyone who can read the
// configuration can see its reports.
const hiddenError = "details hidden because they may contain a secret; see the client's log"

// statusReporter keeps the client registered in a configuration's client list, along with its last
// release and the result of applying it.
//
// Another session may already be using the client's name. If that session is left over from before
// this service restarted, it will expire within one TTL. We therefore wait two TTLs before falling
// back to NAME~2, unless the report is urgent.
type statusReporter struct {
	client        *Client
	path          string
	options       configOptions
	replacing     sync.Mutex // lets replace check its context and write atomically
	status        atomic.Pointer[statusReport]
	unsentFailure atomic.Pointer[statusReport] // sent first, since the rollout must count it
	changed       chan struct{}
	listedName    string
	hasConflict   atomic.Bool
}

type statusReport struct {
	body     object
	isUrgent bool            // must reach the rollout, even under another name
	settled  <-chan struct{} // closed once stored, rejected, or superseded
	settle   func()
}

func newStatusReport(body object, isUrgent bool) *statusReport {
	settled := make(chan struct{})
	return &statusReport{body, isUrgent, settled, sync.OnceFunc(func() { close(settled) })}
}

func newStatusReporter(c *Client, path string, o configOptions) *statusReporter {
	return &statusReporter{client: c, path: path, options: o, listedName: c.options.name, changed: make(chan struct{}, 1)}
}

func (r *statusReporter) set(ctx context.Context, version int64, status string) {
	r.replace(ctx, newStatusReport(object{"version": version, "status": status}, false))
}

// setFailed reports a failure, combining the SDK's own text with the application's error, which may
// be nil.
func (r *statusReporter) setFailed(ctx context.Context, version int64, text string, err error) {
	if err != nil && r.options.hasSecrets {
		text += hiddenError
	} else if err != nil {
		text += err.Error()
	}
	body := object{"version": version, "status": statusFailed, "error": fmt.Sprintf("%.1000s", text)}
	r.replace(ctx, newStatusReport(body, true))
}

// replace sets the status to report. It never overwrites a status that was set after ctx was done.
func (r *statusReporter) replace(ctx context.Context, status *statusReport) {
	r.replacing.Lock()
	defer r.replacing.Unlock()
	if ctx.Err() != nil {
		return
	}
	if status.body["status"] == statusFailed {
		r.unsentFailure.Store(status)
	}
	if before := r.status.Swap(status); before != nil {
		before.settle()
	}
	notify(r.changed)
}

// announce tells a rollout that the client is applying its release. That's impossible without a
// quorum, so we skip it for a stale release.
func (r *statusReporter) announce(ctx context.Context, next release) {
	if !next.isStale {
		// If the client's name is taken, an urgent report switches to a numbered name. That must
		// not happen at startup, or the rollout would count each restart in a crash loop as another
		// failed client.
		isUrgent := r.status.Load() != nil
		r.replace(ctx, newStatusReport(object{"version": next.Version, "status": statusApplying}, isUrgent))
		r.flush(ctx)
	}
}

// flush waits briefly for a member to respond to the latest status.
func (r *statusReporter) flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, briefWait)
	defer cancel()
	for {
		status := r.status.Load()
		if status == nil || await(ctx, status.settled) != nil || r.status.Load() == status {
			return
		}
	}
}

func (r *statusReporter) run(ctx context.Context) {
	if await(ctx, r.changed) == nil {
		repeat(ctx, r.client.observer.reporter(r.path+"/clients"), func() error { return r.runInSession(ctx) })
	}
}

// runInSession reports each status change until the session is gone or a member rejects a report.
func (r *statusReporter) runInSession(ctx context.Context) error {
	s := r.client.useSession()
	defer s.endUse()
	for {
		if err := r.sendUnderFreeName(ctx, s); err != nil {
			return err
		}
		select {
		case <-r.changed:
		case <-s.ctx.Done():
			// The cluster deletes the report along with its session. Mark it as unsent again, so
			// that flush waits for the next session to send it.
			status := r.status.Load()
			r.status.CompareAndSwap(status, newStatusReport(status.body, status.isUrgent))
			return context.Cause(s.ctx)
		case <-ctx.Done():
			return nil
		}
	}
}

func (r *statusReporter) sendUnderFreeName(ctx context.Context, s *session) error {
	limit := time.Now().Add(2 * r.client.options.ttl)
	name := r.listedName
	number := 1
	for {
		newest := r.status.Load()
		status := cmp.Or(r.unsentFailure.Load(), newest)
		err := r.send(ctx, s, name, status)
		hasConflict := problemIn(err).Code == "client-conflict"
		if hadConflict := r.hasConflict.Swap(hasConflict); hasConflict && !hadConflict {
			r.client.observer.logger.Warn(
				"quorate: client name is already in use by another session; unless this process just restarted, use WithName to give each process a unique name",
				"name", name)
		}
		if !hasConflict {
			if err == nil || problemIn(err).Status != 0 {
				r.unsentFailure.CompareAndSwap(status, nil)
				status.settle()
			}
			if status != newest {
				notify(r.changed)
			}
			return err
		}
		if !status.isUrgent && number == 1 && time.Now().Before(limit) {
			status.settle()
			sleep(ctx, nameRetryInterval, r.changed)
		} else {
			number++
			name = fmt.Sprintf("%s~%d", r.client.options.name, number)
		}
	}
}

func (r *statusReporter) send(ctx context.Context, s *session, name string, status *statusReport) error {
	body := maps.Clone(status.body)
	body["session"] = s.id
	body["has_health_check"] = r.options.health != nil
	_, err := s.do(ctx, request{method: "PUT", path: r.path + "/clients/" + escape(name), body: body})
	if err == nil {
		r.listedName = name
	}
	return err
}
