package quorate

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// cachedStartTimeout is how long a start waits for a member if the cache could serve it.
const cachedStartTimeout = minCallTime

type release struct {
	Version int64                            `json:"version"`
	Values  map[string]json.RawMessage       `json:"values"`
	Secrets []string                         `json:"secrets"` // those that Values lacks
	Items   map[string]struct{ Secret bool } `json:"items,omitempty"`
}

// A follower passes each release of a configuration to the program.
type follower struct {
	configOptions
	client   *Client
	path     string
	accept   func(release) error
	report   func(error)
	cache    configCache
	reporter *statusReporter
	etag     string
}

func newFollower(c *Client, path string, o configOptions, accept func(release) error) *follower {
	source := absolutePath(c.options.namespace, path)
	return &follower{
		configOptions: o,
		client:        c,
		path:          path,
		accept:        accept,
		report:        c.observer.reporter(path),
		cache:         configCache{o.cacheFile, source, c.observer.logger},
		reporter:      newStatusReporter(c, path, o.clientLabels),
	}
}

// start applies the live release, or else the cached one.
func (f *follower) start(ctx context.Context) error {
	ctx, cancel := f.client.callContext(ctx)
	defer cancel()
	cached := f.cache.load()
	if cached == nil {
		return f.update(ctx, 0)
	}
	brief, cancel := context.WithTimeoutCause(ctx, cachedStartTimeout, ErrUnavailable)
	defer cancel()
	err := f.update(brief, 0)
	isRefused := err != nil && f.etag != ""
	if !isRefused && !errors.Is(err, ErrUnavailable) {
		return err
	}
	cacheErr := f.accept(*cached)
	if cacheErr == nil {
		f.client.observer.logger.Warn("quorate: started from the cache", "file", f.cacheFile, "reason", err)
		return nil
	}
	// A useless cache must not shorten the deadline.
	if !isRefused {
		if err = f.update(ctx, 0); err == nil {
			return nil
		}
	}
	return errors.Join(err, cacheErr)
}

func (f *follower) follow(ctx context.Context) {
	repeat(ctx, f.report, func() error {
		ctx, cancel := context.WithTimeoutCause(ctx, maxPoll+f.client.options.timeout, ErrUnavailable)
		defer cancel()
		return f.update(ctx, maxPoll)
	})
}

// update applies the next release, if one comes within wait.
func (f *follower) update(ctx context.Context, wait time.Duration) error {
	response, err := f.client.transport.do(ctx, f.request(wait))
	if err != nil || response.Status == http.StatusNotModified {
		return err
	}
	var next release
	if err := response.Decode(&next); err != nil {
		return err
	}
	f.etag = response.Header.Get("ETag")
	err = f.accept(next)
	f.reporter.set(next.Version, err)
	if err == nil {
		f.cache.store(next)
	}
	return err
}

func (f *follower) request(wait time.Duration) request {
	query := url.Values{}
	query.Set("client", *f.reporter.listedName.Load())
	var labels []string
	for label, value := range f.clientLabels {
		labels = append(labels, label+":"+value)
	}
	if labels != nil {
		query.Set("client_labels", strings.Join(labels, ","))
	}
	if f.hasSecrets {
		query.Set("secrets", "reveal")
		query.Set("view", "full") // It tells the cache which items are secret.
	}
	if wait > 0 {
		query.Set("wait", formatDuration(wait))
	}
	r := request{method: "GET", path: f.path + "?" + query.Encode(), poll: wait}
	if f.etag != "" {
		r.header = http.Header{"If-None-Match": {f.etag}}
	}
	return r
}
