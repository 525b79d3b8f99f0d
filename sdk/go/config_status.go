package quorate

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const nameRetryInterval = time.Second

// A statusReporter keeps the client in a configuration's list, with its last release and result.
//
// Another session can have the client's name. If that is this service before a restart, it ends
// within a TTL. So only a conflict that outlasts two TTLs makes the client take NAME-2.
type statusReporter struct {
	client     *Client
	path       string
	labels     map[string]string
	status     atomic.Pointer[statusReport]
	changed    chan struct{}
	listedName atomic.Pointer[string]
}

type statusReport struct {
	body    object
	settled <-chan struct{} // closes when a member has stored or refused it
	settle  func()
}

func newStatusReport(body object) *statusReport {
	settled := make(chan struct{})
	return &statusReport{body, settled, sync.OnceFunc(func() { close(settled) })}
}

func newStatusReporter(c *Client, path string, labels map[string]string) *statusReporter {
	r := &statusReporter{client: c, path: path, labels: labels, changed: make(chan struct{}, 1)}
	r.listedName.Store(&c.options.name)
	return r
}

func (r *statusReporter) set(version int64, outcome error) {
	status := object{"version": version, "status": "applied"}
	if r.labels != nil {
		status["labels"] = r.labels
	}
	if outcome != nil {
		status["status"] = "failed"
		status["error"] = fmt.Sprintf("%.1000s", outcome)
	}
	r.status.Store(newStatusReport(status))
	notify(r.changed)
}

// flush waits briefly until a member has responded to the newest status.
func (r *statusReporter) flush(ctx context.Context) {
	if status := r.status.Load(); status != nil {
		sleep(ctx, minCallTime, status.settled)
	}
}

func (r *statusReporter) run(ctx context.Context) {
	if await(ctx, r.changed) == nil {
		repeat(ctx, r.client.observer.reporter(r.path+"/clients"), func() error { return r.runInSession(ctx) })
	}
}

// runInSession reports each change until a session ends or a member refuses.
func (r *statusReporter) runInSession(ctx context.Context) error {
	s := r.client.useSession()
	defer s.unuse()
	for {
		if err := r.sendUnderFreeName(ctx, s); err != nil {
			return err
		}
		select {
		case <-r.changed:
		case <-s.ctx.Done():
			// The report has ended with the session.
			status := r.status.Load()
			r.status.CompareAndSwap(status, newStatusReport(status.body))
			return context.Cause(s.ctx)
		case <-ctx.Done():
			return nil
		}
	}
}

func (r *statusReporter) sendUnderFreeName(ctx context.Context, s *session) error {
	limit := time.Now().Add(2 * r.client.options.ttl)
	name := *r.listedName.Load()
	number := 1
	for {
		if err := r.send(ctx, s, name); problemIn(err).Code != "client-conflict" {
			return err
		}
		if time.Now().Before(limit) {
			sleep(ctx, nameRetryInterval, nil)
		} else {
			number++
			name = fmt.Sprintf("%s-%d", r.client.options.name, number)
		}
	}
}

func (r *statusReporter) send(ctx context.Context, s *session, name string) error {
	status := r.status.Load()
	body := maps.Clone(status.body)
	body["session"] = s.id
	_, err := s.do(ctx, request{method: "PUT", path: r.path + "/clients/" + escape(name), body: body})
	if err == nil {
		r.listedName.Store(&name)
	}
	if err == nil || problemIn(err).Status != 0 {
		status.settle()
	}
	return err
}
