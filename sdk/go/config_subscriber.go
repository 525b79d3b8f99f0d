package quorate

import (
	"cmp"
	"context"
	"net/url"
	"strings"
	"sync/atomic"
)

// subscriber reads a configuration's releases and keeps only the latest one for the applier.
//
// Every event contains the full configuration, so a client that reconnects never sees a release
// that was rolled back while it was disconnected.
type subscriber struct {
	*applier
	path      string
	delays    backoff
	isCurrent atomic.Bool
}

func newSubscriber(c *Client, path string, o configOptions, accept func(release) error) *subscriber {
	source := strings.Join(c.transport.endpoints.urls(), ",") + " " + absolutePath(c.options.namespace, path)
	a := &applier{
		configOptions: o,
		client:        c,
		accept:        accept,
		report:        c.observer.reporter(path),
		cache:         configCache{o.cacheFile, source, c.observer.logger},
		reporter:      newStatusReporter(c, path, o),
		changed:       make(chan struct{}, 1),
	}
	// Handlers keep receiving live releases during a drain.
	a.watching, a.stop = context.WithCancelCause(c.lifetime)
	a.intake, a.stopIntake = context.WithCancelCause(c.intake)
	return &subscriber{applier: a, path: path, delays: backoff{limit: maxBackgroundBackoff}}
}

func (f *subscriber) watchReleases(ctx context.Context) {
	events := f.client.transport.newStream(f.target("/events"), resuming, f.report)
	for ctx.Err() == nil {
		events.read(ctx, f.handle)
		f.isCurrent.Store(false)
		f.client.transport.awaitReconnect(ctx, &f.delays)
	}
}

// handle stores the release that an event carries. Returning an error closes the connection.
func (f *subscriber) handle(event Event) error {
	switch event.Name {
	case "message", "stale", "absent":
	case "problem":
		problem := &Problem{}
		return cmp.Or[error](decodeJSON(event.Data, problem), problem)
	default:
		return nil
	}
	next := release{isStale: event.Name == "stale"}
	if err := decodeJSON(event.Data, &next); err != nil {
		return err
	}
	if !next.isStale {
		f.delays.reset()
	}
	f.replaceNewest(next)
	return nil
}

// replaceNewest supersedes any release that the application hasn't picked up yet. A stale release
// is only accepted if it has a higher revision, since a member without a quorum may be behind the
// client.
func (f *subscriber) replaceNewest(next release) {
	f.isCurrent.Store(!next.isStale)
	if before := f.newest.Load(); before == nil || !next.isStale || next.Revision > before.Revision {
		f.newest.Store(&next)
		notify(f.changed)
	}
}

func (f *subscriber) target(suffix string) string {
	query := url.Values{}
	query.Set("client", f.client.options.name)
	if f.hasSecrets {
		query.Set("secrets", "reveal")
		query.Set("view", "full") // tells the cache which items are secret
	}
	return f.path + suffix + "?" + query.Encode()
}
