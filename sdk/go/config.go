package quorate

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
)

// Settings has the newest release of a configuration that the program has accepted.
type Settings[T any] interface {
	// Values returns the values of the release. Callers share its maps and slices: only read them.
	Values() T
	// Version returns the number of the release.
	Version() int64
	// Close stops following the configuration. The values stay.
	Close()
}

// A ConfigOption changes [Config].
type ConfigOption func(*configOptions)

type configOptions struct {
	clientLabels map[string]string
	hasSecrets   bool
	cacheFile    string
}

// Secrets also reads the secret items. The access token must allow that.
func Secrets() ConfigOption { return func(o *configOptions) { o.hasSecrets = true } }

// Cache keeps the last accepted release, without secrets, in a file that processes can share.
// [Config] starts from it if no member responds within 3 s, or if the program refuses the
// live release. A fault of the file is only logged.
func Cache(file string) ConfigOption { return func(o *configOptions) { o.cacheFile = file } }

// ClientLabels describe this client, so that a step of a rollout can select it.
func ClientLabels(labels map[string]string) ConfigOption {
	return func(o *configOptions) { o.clientLabels = labels }
}

// Config reads a configuration such as "shop/prod" into a struct or a map, and follows it. The
// context covers only the first release. If there is none, the error is the [*Problem]
// "config-not-found".
//
// A field matches the item with the same letters and digits, ignoring case: PoolSize reads
// "pool.size". A json tag names another item. Only pointers and fields with omitempty or omitzero
// are optional. A missing item, a wrong type and a hidden secret are an [ErrConfig].
//
// Each release goes to apply, which may be nil. After an error, the settings stay as they are.
// The client reports the result to the members, so a failure can stop a rollout.
func Config[T any](ctx context.Context, c *Client, name string, apply func(T) error, options ...ConfigOption) (Settings[T], error) {
	path, err := configPath(name)
	if err := cmp.Or(err, context.Cause(c.intake)); err != nil {
		return nil, err
	}
	o := applyOptions(configOptions{}, options)
	s := &settings[T]{apply: apply, wantsSecrets: o.hasSecrets}
	f := newFollower(c, path, o, s.accept)
	if err := f.start(ctx); err != nil {
		return nil, err
	}
	// Handlers still get releases during a drain.
	following, stop := context.WithCancel(c.life)
	s.stop = stop
	go f.follow(following)
	go f.reporter.run(following)
	return s, nil
}

func configPath(name string) (string, error) {
	app, environment, _ := strings.Cut(name, "/")
	if app == "" || environment == "" {
		return "", invalid("the configuration %q is not like shop/prod", name)
	}
	return "configs/" + escape(app) + "/" + escape(environment), nil
}

type settings[T any] struct {
	apply        func(T) error
	wantsSecrets bool
	current      atomic.Pointer[versioned[T]]
	stop         context.CancelFunc
}

type versioned[T any] struct {
	version int64
	values  T
}

func (s *settings[T]) Values() T      { return s.current.Load().values }
func (s *settings[T]) Version() int64 { return s.current.Load().version }
func (s *settings[T]) Close()         { s.stop() }

func (s *settings[T]) accept(r release) error {
	next := &versioned[T]{version: r.Version}
	if err := (binder{r, s.wantsSecrets}).bind(&next.values); err != nil {
		return err
	}
	if s.apply != nil {
		if err := recovered(func() error { return s.apply(next.values) }); err != nil {
			return err
		}
	}
	s.current.Store(next)
	return nil
}
