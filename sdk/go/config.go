package quorate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Settings holds the latest release that the application has accepted.
type Settings[T any] interface {
	// Values returns the release's values. Any maps and slices are shared between callers, so don't
	// modify them.
	Values() T
	// Version returns the release's version number.
	Version() int64
	// IsStale reports whether a newer release may exist because the client isn't connected to a
	// member with a quorum.
	IsStale() bool
	// ReportFailure reports the release as failed, stops its health checks, and waits up to 3
	// seconds for a member to respond. It does nothing if err is nil.
	//
	// Call it before closing because of an error, since a rollout treats a plain close as a
	// redeploy. During a panic, a deferred Close on either the settings or the client does this for
	// you.
	ReportFailure(err error)
	// Close unsubscribes from new releases. The current values remain available.
	//
	// A rollout counts a client as failed if it leaves without a result, so Close waits up to 3
	// seconds for a release that is being applied, and up to 3 more for the final report.
	Close()
}

// ConfigOption is an option for [Config]: [Secrets], [Cache], [Health], or [ApplyTimeout].
type ConfigOption interface{ applyToConfig(*configOptions) }

type configOption func(*configOptions)

func (f configOption) applyToConfig(o *configOptions) { f(o) }

type configOptions struct {
	hasSecrets   bool
	cacheFile    string
	health       Health
	applyTimeout time.Duration
}

// Secrets includes secret items in the release, which the access token must permit. Since the
// application's errors could then contain a secret, reports replace them with a fixed message. The
// real error is still logged.
//
// Without this option, a release is rejected if it turns one of the application's items into a
// secret.
func Secrets() ConfigOption {
	return configOption(func(o *configOptions) { o.hasSecrets = true })
}

// Cache uses a file to store the last live release that the application accepted, leaving out any
// secrets. Several processes can share the same file.
//
// [Config] waits up to 3 seconds for a response from a member that has a quorum or newer data. If
// none arrives, it starts from the cached release. It also falls back to the cache if the
// application rejects the member's release. Errors reading or writing the file are only logged.
//
// If the client uses an access token, you must also set its namespace explicitly. The client logs a
// warning if the application needs a secret, since the cache can't start it.
func Cache(file string) ConfigOption {
	return configOption(func(o *configOptions) { o.cacheFile = file })
}

// ApplyTimeout sets the total time allowed for apply to return and the [Health] check to pass,
// counting from when apply is called. The default is one minute. A zero or negative timeout results
// in [ErrInvalid].
//
// When the time is up, the release is reported as failed, but the client (including [Config]) keeps
// waiting for apply to return. Calls to apply never overlap, since a late one could undo a
// rollback.
func ApplyTimeout(timeout time.Duration) ConfigOption {
	return configOption(func(o *configOptions) { o.applyTimeout = min(timeout, maxTimeout) })
}

// Config loads a configuration, such as "shop/prod", into a struct or map and subscribes to new
// releases. ctx only applies to loading the first release. If there is no release, Config returns a
// [*Problem] with the code "config-not-found".
//
// A field matches an item whose name has the same letters and digits, ignoring case, so "pool.size"
// fills in PoolSize. Use a json tag to select a different item. Every field is required unless it's
// a pointer or is tagged omitempty or omitzero. Nested structs can be filled from dotted keys or
// nested objects.
//
// The string "8080" is accepted as a number, the number 8080 as a string, and "30s" as a
// [time.Duration]. Config returns [ErrConfig] if an item is missing, has the wrong type, or is a
// hidden secret. It returns the same error if two items match the same field.
//
// If apply isn't nil, it's called with the latest release. Any releases that were superseded during
// the previous call are skipped. If apply returns an error, the settings stay unchanged. The result
// is reported to the cluster, so a failure can halt a rollout.
//
// With a [Health] check, a release is only reported as applied once the check passes. Config
// doesn't wait for that. The checks continue for as long as the release is being rolled out, and
// stop when the next release arrives or shutdown starts, although a release's first call may finish
// during shutdown. The release fails if the check doesn't pass within [ApplyTimeout], or if it
// later uses up its tolerance, which that timeout also caps. The values stay in place either way.
func Config[T any](ctx context.Context, c *Client, name string, apply func(T) error, options ...ConfigOption) (Settings[T], error) {
	path, err := configPath(name)
	if err := cmp.Or(err, context.Cause(c.intake)); err != nil {
		return nil, err
	}
	o := configOptions{applyTimeout: defaultApplyTimeout}
	for _, option := range options {
		option.applyToConfig(&o)
	}
	if o.applyTimeout <= 0 {
		return nil, invalid("ApplyTimeout must be positive")
	}
	// We can't look up an access token's namespace during an outage.
	if o.cacheFile != "" && c.options.token != nil && c.options.namespace == "" {
		return nil, invalid("a namespace is required when using a cache with an access token; use WithNamespace or set QUORATE_NAMESPACE")
	}
	s := &settings[T]{program: apply}
	s.subscriber = newSubscriber(c, path, o, s.accept)
	c.appliers.Store(s.applier, nil)
	go s.reporter.run(s.watching)
	cached := s.cache.load()
	if cached != nil {
		s.inUse = *cached
	}
	if err := s.start(ctx, cached); err != nil {
		// The rollout has to find out that its release keeps the service from starting.
		s.close()
		return nil, err
	}
	go s.watchReleases(s.watching)
	go s.applier.run()
	return s, nil
}

func configPath(name string) (string, error) {
	app, environment, _ := strings.Cut(name, "/")
	if app == "" || environment == "" {
		return "", invalid("invalid configuration name %q: expected app/environment, such as shop/prod", name)
	}
	return "configs/" + escape(app) + "/" + escape(environment), nil
}

type settings[T any] struct {
	*subscriber
	program func(T) error // the application's apply function, or nil
	current atomic.Pointer[versioned[T]]

	inUse               release // the last accepted release, or else the cached one
	hasWarnedAboutCache bool
}

type versioned[T any] struct {
	version int64
	values  T
}

func (s *settings[T]) Values() T      { return s.current.Load().values }
func (s *settings[T]) Version() int64 { return s.current.Load().version }
func (s *settings[T]) IsStale() bool  { return !s.isCurrent.Load() }

func (s *settings[T]) Close() {
	if value := recover(); value != nil {
		defer panic(value)
		s.client.reportPanic(value)
	}
	s.close()
}

// reportPanic reports a crash to the rollouts of all the client's configurations.
func (c *Client) reportPanic(value any) {
	for a := range c.appliers.Range {
		a.(*applier).ReportFailure(fmt.Errorf("panic: %v", value))
	}
}

func (s *settings[T]) accept(r release) error {
	next := &versioned[T]{version: r.Version}
	if err := r.bind(&next.values, s.hasSecrets); err != nil {
		return err
	}
	if err := s.checkOmitted(r); err != nil {
		return err
	}
	if s.program != nil {
		if err := recovered(func() error { return s.program(next.values) }); err != nil {
			return err
		}
	}
	s.current.Store(next)
	s.inUse = r
	s.warnIfCacheCannotStart(r)
	return nil
}

// checkOmitted rejects a release if a map would lose one of its items to a hidden secret. Other
// hidden secrets are only logged, so that adding one can't break a service that never used it.
func (s *settings[T]) checkOmitted(r release) error {
	// A struct names the items it needs, so it's the only type that binds even if we ask for all of
	// the secrets.
	if len(r.Secrets) == 0 || r.bind(new(T), true) == nil {
		return nil
	}
	for _, key := range r.Secrets {
		if _, isInUse := s.inUse.Values[key]; isInUse {
			return fmt.Errorf("%w: %s is now a secret; restart with the Secrets option or, if the "+
				"application doesn't use it, delete any cache file and restart", ErrConfig, key)
		}
	}
	if s.current.Load() == nil || !slices.Equal(r.Secrets, s.inUse.Secrets) {
		s.client.observer.logger.Warn("quorate: leaving out secrets; use the Secrets option to read them", "path", s.path, "keys", r.Secrets)
	}
	return nil
}

func (s *settings[T]) warnIfCacheCannotStart(r release) {
	if s.cacheFile == "" || !s.hasSecrets || s.hasWarnedAboutCache {
		return
	}
	public := r.withoutSecrets()
	if len(public.Secrets) == 0 {
		return
	}
	if err := public.bind(new(T), s.hasSecrets); err != nil {
		s.hasWarnedAboutCache = true
		s.client.observer.logger.Warn("quorate: the cache can't start this service during an outage", "path", s.path, "reason", err)
	}
}
