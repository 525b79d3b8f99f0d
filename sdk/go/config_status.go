package quorate

import (
	"context"
	"fmt"
	"maps"
	"sync/atomic"
	"time"
)

const ownNameRetryInterval = time.Second

// A statusReporter keeps the client in a configuration's list, with its last release and result.
//
// Another session can have the client's name: that of another process on this host, or of this
// service before a restart. The client then reports as NAME-2, and tries its own name for one TTL.
type statusReporter struct {
	client     *Client
	path       string
	labels     map[string]string
	status     atomic.Pointer[object]
	changed    chan struct{}
	listedName atomic.Pointer[string]

	standIn *session // owns the entry of the other name, which only its end removes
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
	r.status.Store(&status)
	notify(r.changed)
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
	defer r.dropStandIn()
	ownNameUntil := time.Now().Add(r.client.options.ttl + 2*ownNameRetryInterval)
	for {
		var retry <-chan time.Time
		owner := s
		err := r.send(ctx, s, r.client.options.name)
		if problemIn(err).Code == "client-conflict" {
			err = r.sendAsStandIn(ctx)
			owner = r.standIn
			if time.Now().Before(ownNameUntil) {
				retry = time.After(ownNameRetryInterval)
			}
		} else {
			r.dropStandIn()
		}
		if err != nil {
			return err
		}
		select {
		case <-r.changed:
		case <-retry:
		case <-owner.ctx.Done():
			return context.Cause(owner.ctx)
		case <-ctx.Done():
			return nil
		}
	}
}

func (r *statusReporter) sendAsStandIn(ctx context.Context) error {
	if r.standIn != nil {
		return r.send(ctx, r.standIn, *r.listedName.Load())
	}
	r.standIn = r.client.newSession()
	for number := 2; ; number++ {
		err := r.send(ctx, r.standIn, fmt.Sprintf("%s-%d", r.client.options.name, number))
		if problemIn(err).Code != "client-conflict" {
			return err
		}
	}
}

func (r *statusReporter) dropStandIn() {
	if r.standIn != nil {
		r.standIn.end(errUnused)
		r.standIn = nil
	}
}

func (r *statusReporter) send(ctx context.Context, s *session, name string) error {
	body := maps.Clone(*r.status.Load())
	body["session"] = s.id
	_, err := s.do(ctx, request{method: "PUT", path: r.path + "/clients/" + escape(name), body: body})
	if err == nil {
		r.listedName.Store(&name)
	}
	return err
}
