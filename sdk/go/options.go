package quorate

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"time"
)

const inOrderVariable = "QUORATE_ENDPOINTS_IN_ORDER"

// Option overrides one of the defaults that [New] uses.
type Option func(*clientOptions)

type clientOptions struct {
	endpoints        []string
	endpointsInOrder bool
	inOrderError     error // set if using an invalid QUORATE_ENDPOINTS_IN_ORDER
	namespace        string
	name             string
	token            func(context.Context) (string, error)
	tokenError       error         // set if using an invalid QUORATE_TOKEN
	user             *string       // nil if there's no user
	password         func() string // a func, so printing a Client can't leak it
	caFile           string
	roundTripper     http.RoundTripper
	ttl              time.Duration
	timeout          time.Duration
	sessionDir       string
	logger           *slog.Logger
	onState          func(State)
	onError          func(error)
}

func defaultOptions() clientOptions {
	host, _ := os.Hostname() // the name is only for display
	o := clientOptions{
		endpoints:  []string{cmp.Or(os.Getenv("QUORATE"), "127.0.0.1:2379")},
		namespace:  os.Getenv("QUORATE_NAMESPACE"),
		name:       cmp.Or(host, "go"),
		caFile:     os.Getenv("QUORATE_CA_FILE"),
		sessionDir: os.Getenv("QUORATE_SESSION_DIR"),
		ttl:        30 * time.Second,
		timeout:    30 * time.Second,
		logger:     slog.Default(),
	}
	switch os.Getenv(inOrderVariable) {
	case "true":
		o.endpointsInOrder = true
	case "false", "":
	default:
		o.inOrderError = invalid("%s must be true or false", inOrderVariable)
	}
	if token, isSet := os.LookupEnv("QUORATE_TOKEN"); isSet {
		o.token = func(context.Context) (string, error) { return os.Getenv("QUORATE_TOKEN"), nil }
		_, o.tokenError = cleanToken(token, "QUORATE_TOKEN")
	}
	return o
}

func (o clientOptions) hasTLSSetting() bool {
	if o.caFile != "" {
		return true
	}
	transport, _ := o.roundTripper.(*http.Transport)
	if transport == nil || transport.TLSClientConfig == nil {
		return false
	}
	// Having a TLS config doesn't mean that the user wants TLS, since net/http adds one for HTTP/2.
	config := transport.TLSClientConfig
	return config.RootCAs != nil || len(config.Certificates) > 0 || config.GetClientCertificate != nil
}

// WithEndpoints sets the members to connect to, each given as "host:port" or as a URL, which may
// include a path. The default is the comma-separated list in the QUORATE environment variable, or
// else 127.0.0.1:2379.
//
// Every address that a name resolves to becomes an endpoint, so a single name that covers all the
// members is enough. Names are resolved again after a failure. HTTP_PROXY and the other proxy
// environment variables are ignored.
//
// An endpoint without a scheme uses https if the client has a CA file or uses [WithTransport], or
// if it has credentials and the endpoint isn't loopback. [New] rejects an http:// endpoint with
// [ErrInvalid] if the client has a CA file, or an [http.Transport] with CAs or a client certificate.
func WithEndpoints(endpoints ...string) Option {
	return func(o *clientOptions) { o.endpoints = endpoints }
}

// WithEndpointsInOrder makes the client start with the first endpoint instead of a random one, and
// fail over in the order listed. The client fails back to an earlier endpoint about 10 seconds
// after that endpoint is ready again.
//
// The default comes from QUORATE_ENDPOINTS_IN_ORDER ("true" or "false"), and is false if that isn't
// set.
func WithEndpointsInOrder(inOrder bool) Option {
	return func(o *clientOptions) {
		o.endpointsInOrder = inOrder
		o.inOrderError = nil
	}
}

// WithNamespace sets the namespace for everything except [KV] calls. The default is
// QUORATE_NAMESPACE.
//
// You must set a namespace when using an OIDC token. Any other client falls back to its service
// token's namespace, or to "default".
func WithNamespace(namespace string) Option {
	return func(o *clientOptions) { o.namespace = namespace }
}

// WithName sets the name that others see on this client's locks. The default is the hostname.
func WithName(name string) Option {
	return func(o *clientOptions) { o.name = name }
}

// WithToken sets the function that supplies the access token. The client calls it again if the
// token is rejected. By default, the client uses QUORATE_TOKEN if it's set. Pass nil to send no
// token.
//
// Surrounding whitespace is trimmed, and an empty or malformed token results in [ErrInvalid].
func WithToken(token func(context.Context) (string, error)) Option {
	return func(o *clientOptions) {
		o.token = token
		o.tokenError = nil
	}
}

// WithPassword logs in as a cluster user. Trailing newlines are stripped from the password. An
// empty user name results in [ErrInvalid].
func WithPassword(user, password string) Option {
	return func(o *clientOptions) {
		o.user = &user
		o.password = func() string { return strings.TrimRight(password, "\r\n") }
	}
}

// WithCAFile trusts the CAs in the given PEM file instead of the system roots. The default is
// QUORATE_CA_FILE.
func WithCAFile(path string) Option {
	return func(o *clientOptions) { o.caFile = path }
}

// WithTransport sets a custom HTTP transport, such as one for mutual TLS. It takes precedence over
// [WithCAFile], and makes endpoints without a scheme use https.
//
// The transport must not retry requests, or a write could be applied twice.
//
// Because the transport does its own DNS lookups, each name counts as a single endpoint, so you
// should list every member. The client also can't measure how long connections take to set up, so
// it won't slow down its reconnects when the members are overloaded.
func WithTransport(transport http.RoundTripper) Option {
	return func(o *clientOptions) { o.roundTripper = transport }
}

// WithTTL sets how long a session lives after its last keepalive. The default is 30 seconds.
//
// A crashed process keeps its locks for at most one TTL. A holder loses its locks once two thirds
// of the TTL have passed since it sent its last confirmed keepalive. This means that it can survive
// an outage lasting a third of the TTL.
func WithTTL(ttl time.Duration) Option {
	return func(o *clientOptions) { o.ttl = ttl }
}

// WithTimeout sets the timeout for calls that don't wait for other clients. The default is 30
// seconds.
func WithTimeout(timeout time.Duration) Option {
	return func(o *clientOptions) { o.timeout = min(timeout, maxTimeout) }
}

// WithSessionDir names a private, local directory that one service's processes share. When one of
// them dies, a sibling or its replacement closes its session, so that its locks are freed without
// waiting for the TTL. The default is QUORATE_SESSION_DIR, and an empty path means no directory.
//
// Use it for fenced work, since a subprocess or an in-flight write can outlive the process. See
// docs/recipes/crashes.md.
//
// The client checks the directory every second, even while it's idle, and creates it when a session
// opens. [New] returns [ErrInvalid] if the absolute path is longer than 70 bytes. The client logs a
// warning and ignores the directory outside Linux, if it can't read the boot ID, or if the file
// system doesn't support connecting to sockets.
func WithSessionDir(path string) Option {
	return func(o *clientOptions) { o.sessionDir = path }
}

// WithLogger sets the client's logger. The default is [slog.Default].
func WithLogger(logger *slog.Logger) Option {
	return func(o *clientOptions) { o.logger = logger }
}

// WithStateHook sets a function to call whenever the [State] changes. Calls are made in order and
// in the background, so a slow hook delays nothing but its own later calls. [Client.Close] doesn't
// wait for the hook.
func WithStateHook(hook func(State)) Option {
	return func(o *clientOptions) { o.onState = hook }
}

// WithErrorHook sets a function to call whenever background work fails. The client then retries the
// work. Each call runs on its own goroutine, and [Client.Close] doesn't wait for them.
func WithErrorHook(hook func(error)) Option {
	return func(o *clientOptions) { o.onError = hook }
}

func applyOptions[T any, O ~func(*T)](defaults T, options []O) T {
	for _, option := range options {
		option(&defaults)
	}
	return defaults
}
