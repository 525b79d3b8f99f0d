package quorate

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"os"
	"time"
)

// An Option replaces a default of [New].
type Option func(*clientOptions)

type clientOptions struct {
	endpoints    []string
	namespace    string
	name         string
	token        func(context.Context) (string, error)
	user         string
	password     string
	caFile       string
	roundTripper http.RoundTripper
	ttl          time.Duration
	grace        time.Duration
	timeout      time.Duration
	logger       *slog.Logger
	onState      func(State)
	onError      func(error)
}

func defaultOptions() clientOptions {
	host, _ := os.Hostname() // The name is only for display.
	return clientOptions{
		endpoints: []string{cmp.Or(os.Getenv("QUORATE"), "http://127.0.0.1:2379")},
		namespace: os.Getenv("QUORATE_NAMESPACE"),
		name:      cmp.Or(host, "go"),
		token:     func(context.Context) (string, error) { return os.Getenv("QUORATE_TOKEN"), nil },
		caFile:    os.Getenv("QUORATE_CA_FILE"),
		ttl:       10 * time.Second,
		grace:     5 * time.Second,
		timeout:   30 * time.Second,
		logger:    slog.Default(),
	}
}

// WithEndpoints names the members, as "host:port" or as URLs, which may have a path. The default
// is QUORATE, with commas between them, or else http://127.0.0.1:2379.
func WithEndpoints(endpoints ...string) Option {
	return func(o *clientOptions) { o.endpoints = endpoints }
}

// WithNamespace sets the namespace of all calls except those of [KV]. The default is
// QUORATE_NAMESPACE, or else the namespace of the access token.
func WithNamespace(namespace string) Option {
	return func(o *clientOptions) { o.namespace = namespace }
}

// WithName sets the name that others see at this client's locks. The default is the host name.
func WithName(name string) Option {
	return func(o *clientOptions) { o.name = name }
}

// WithToken sets the source of the access token. The client calls it again after a member has
// refused the token. The default reads QUORATE_TOKEN.
func WithToken(token func(context.Context) (string, error)) Option {
	return func(o *clientOptions) { o.token = token }
}

// WithPassword logs in as a user of the cluster.
func WithPassword(user, password string) Option {
	return func(o *clientOptions) {
		o.user = user
		o.password = password
	}
}

// WithCAFile trusts the CAs in a PEM file instead of the system's. The default is QUORATE_CA_FILE.
func WithCAFile(path string) Option {
	return func(o *clientOptions) { o.caFile = path }
}

// WithTransport replaces the HTTP transport, for example for mTLS. It overrides [WithCAFile].
func WithTransport(transport http.RoundTripper) Option {
	return func(o *clientOptions) { o.roundTripper = transport }
}

// WithTTL sets how long others wait for a lock after its holder's machine or network has failed.
// The default is 10 seconds.
func WithTTL(ttl time.Duration) Option {
	return func(o *clientOptions) { o.ttl = ttl }
}

// WithDisconnectGrace sets how long others wait for a lock after its holder's process has died:
// at most the TTL, and 5 seconds by default. With 0, another client can hold the lock up to a
// second before this one notices a broken connection.
func WithDisconnectGrace(grace time.Duration) Option {
	return func(o *clientOptions) { o.grace = grace }
}

// WithTimeout sets the deadline of calls that do not wait for others. The default is 30 seconds.
func WithTimeout(timeout time.Duration) Option {
	return func(o *clientOptions) { o.timeout = timeout }
}

// WithLogger replaces [slog.Default].
func WithLogger(logger *slog.Logger) Option {
	return func(o *clientOptions) { o.logger = logger }
}

// WithStateHook calls hook for each change of the [State], in order. The hook must neither block
// nor call the client.
func WithStateHook(hook func(State)) Option {
	return func(o *clientOptions) { o.onState = hook }
}

// WithErrorHook calls hook for each error of background work, which then retries. The hook must
// not block, and may run concurrently.
func WithErrorHook(hook func(error)) Option {
	return func(o *clientOptions) { o.onError = hook }
}

func applyOptions[T any, O ~func(*T)](defaults T, options []O) T {
	for _, option := range options {
		option(&defaults)
	}
	return defaults
}
