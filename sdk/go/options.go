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

// An Option replaces a default of [New].
type Option func(*clientOptions)

type clientOptions struct {
	endpoints        []string
	endpointsInOrder bool
	namespace        string
	name             string
	token            func(context.Context) (string, error)
	tokenError       error         // Set if the source is QUORATE_TOKEN and its value is unusable.
	user             *string       // nil for none
	password         func() string // A closure, so that printing a Client can't reveal it.
	caFile           string
	roundTripper     http.RoundTripper
	ttl              time.Duration
	timeout          time.Duration
	logger           *slog.Logger
	onState          func(State)
	onError          func(error)
}

func defaultOptions() clientOptions {
	host, _ := os.Hostname() // The name is only for display.
	o := clientOptions{
		endpoints: []string{cmp.Or(os.Getenv("QUORATE"), "127.0.0.1:2379")},
		namespace: os.Getenv("QUORATE_NAMESPACE"),
		name:      cmp.Or(host, "go"),
		caFile:    os.Getenv("QUORATE_CA_FILE"),
		ttl:       30 * time.Second,
		timeout:   30 * time.Second,
		logger:    slog.Default(),
	}
	o.endpointsInOrder = os.Getenv(inOrderVariable) == "true"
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
	// A configuration alone shows no intent, because net/http adds one for HTTP/2.
	config := transport.TLSClientConfig
	return config.RootCAs != nil || len(config.Certificates) > 0 || config.GetClientCertificate != nil
}

// WithEndpoints names the members, as "host:port" or as URLs, which may have a path. The default
// is QUORATE, with commas between them, or else 127.0.0.1:2379.
//
// Each address of a name counts as an endpoint, so one name for all members is enough. The client
// resolves the name again after a failure. It ignores HTTP_PROXY and the other proxy variables.
//
// An endpoint without a scheme means https with a CA file or [WithTransport], and else http. [New]
// refuses an http:// endpoint with [ErrInvalid] if the client has a CA file, or an [http.Transport]
// with CAs or a client certificate.
func WithEndpoints(endpoints ...string) Option {
	return func(o *clientOptions) { o.endpoints = endpoints }
}

// WithEndpointsInOrder makes the client begin at the first endpoint instead of a random one. It
// fails over in the listed order, and returns to an earlier endpoint about 10 seconds after that is
// ready again. The default is QUORATE_ENDPOINTS_IN_ORDER ("true" or "false"), or else false.
func WithEndpointsInOrder(inOrder bool) Option {
	return func(o *clientOptions) { o.endpointsInOrder = inOrder }
}

// WithNamespace sets the namespace for everything except [KV] calls. It defaults to
// QUORATE_NAMESPACE, and is required with an OIDC token. Other clients fall back to their service
// token's namespace, or to "default".
func WithNamespace(namespace string) Option {
	return func(o *clientOptions) { o.namespace = namespace }
}

// WithName sets the name that others see at this client's locks. The default is the host name.
func WithName(name string) Option {
	return func(o *clientOptions) { o.name = name }
}

// WithToken sets the function that supplies the access token, which is called again if the token is
// rejected. The default reads QUORATE_TOKEN, if set. Surrounding whitespace is trimmed, and an empty
// or malformed token fails with [ErrInvalid]. Pass nil to send no token.
func WithToken(token func(context.Context) (string, error)) Option {
	return func(o *clientOptions) {
		o.token = token
		o.tokenError = nil
	}
}

// WithPassword logs in as a user of the cluster. Trailing line breaks are trimmed from the
// password, and an empty name fails with [ErrInvalid].
func WithPassword(user, password string) Option {
	return func(o *clientOptions) {
		o.user = &user
		o.password = func() string { return strings.TrimRight(password, "\r\n") }
	}
}

// WithCAFile trusts the CAs in a PEM file instead of the system's. The default is QUORATE_CA_FILE.
func WithCAFile(path string) Option {
	return func(o *clientOptions) { o.caFile = path }
}

// WithTransport replaces the HTTP transport, for example for mTLS. It overrides [WithCAFile].
// Endpoints without a scheme then mean https.
//
// The transport resolves names itself, so a name is then a single endpoint: list each member. The
// client also cannot time the setup of connections, so it does not slow its reconnects down when
// the members are overloaded. The transport must not retry, because a write could then happen twice.
func WithTransport(transport http.RoundTripper) Option {
	return func(o *clientOptions) { o.roundTripper = transport }
}

// WithTTL sets how long a session outlives its last keepalive. The default is 30 seconds.
//
// A crashed process keeps its locks for up to one TTL. A holder loses its locks two thirds of the
// TTL after it sent the last confirmed keepalive, so it outlasts an outage of a third of the TTL.
func WithTTL(ttl time.Duration) Option {
	return func(o *clientOptions) { o.ttl = ttl }
}

// WithTimeout sets the deadline of calls that do not wait for others. The default is 30 seconds.
func WithTimeout(timeout time.Duration) Option {
	return func(o *clientOptions) { o.timeout = timeout }
}

// WithLogger replaces [slog.Default].
func WithLogger(logger *slog.Logger) Option {
	return func(o *clientOptions) { o.logger = logger }
}

// WithStateHook calls hook for each change of the [State], in order. It runs in the background,
// so a slow hook delays only its own later calls. [Client.Close] does not wait for it.
func WithStateHook(hook func(State)) Option {
	return func(o *clientOptions) { o.onState = hook }
}

// WithErrorHook calls hook for each error of background work, which then retries. Each call has a
// goroutine of its own, for which [Client.Close] does not wait.
func WithErrorHook(hook func(error)) Option {
	return func(o *clientOptions) { o.onError = hook }
}

func applyOptions[T any, O ~func(*T)](defaults T, options []O) T {
	for _, option := range options {
		option(&defaults)
	}
	return defaults
}
