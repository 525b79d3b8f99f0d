package quorate

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"time"
)

const (
	connectTimeout = 10 * time.Second
	// minShedTime helps us tell an overloaded member from a load balancer with no backends. The
	// member closes the connection once the handshake has been queued for a second, whereas the
	// load balancer closes it immediately.
	minShedTime = 500 * time.Millisecond
	// noIdleConnections makes an [http.Transport] close each connection after a single request.
	noIdleConnections = -1
)

var errShed = errors.New("the member is too busy to complete the TLS handshake")

// dialer opens the client's connections and reports their setup times to the pacer.
type dialer struct {
	custom  http.RoundTripper // if set, used instead of dialing
	roots   *x509.CertPool    // nil means the system roots
	resolve func(ctx context.Context, network, name string) ([]netip.Addr, error)
	pacer   *pacer
}

// attemptKey passes an attempt's context through to the dial function, since net/http only forwards
// a context's values.
type attemptKey struct{}

func newDialer(o clientOptions, pacer *pacer) (*dialer, error) {
	d := &dialer{custom: o.roundTripper, resolve: net.DefaultResolver.LookupNetIP, pacer: pacer}
	if o.caFile != "" && d.custom == nil {
		pem, err := os.ReadFile(o.caFile)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		if bytes.Contains(pem, []byte("B\x00E\x00G\x00I\x00N")) {
			return nil, invalid("%s is UTF-16; save it as UTF-8", o.caFile)
		}
		// A bundle made by concatenating files can have a byte order mark before any certificate.
		pem = bytes.ReplaceAll(pem, []byte("\ufeff"), nil)
		d.roots = x509.NewCertPool()
		if !d.roots.AppendCertsFromPEM(pem) {
			return nil, invalid("no certificates found in %s", o.caFile)
		}
	}
	return d, nil
}

// newClients returns the HTTP clients for one endpoint.
func (d *dialer) newClients(locate func(context.Context) (address, error)) (requests, streams http.Client) {
	// Members never redirect, so we don't follow redirects. We must not mistake a proxy's login
	// page for a member acknowledging a release.
	requests.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	requests.Transport = d.custom
	streams = requests
	if d.custom == nil {
		// Resuming a TLS session saves both sides the certificate work. Only the member that began
		// a session can resume it, so each endpoint has its own cache, even if they share a name.
		sessions := tls.NewLRUClientSessionCache(1)
		requests.Transport = d.newPool(locate, sessions, maxShortRequests)
		streams.Transport = d.newPool(locate, sessions, noIdleConnections)
	}
	return requests, streams
}

// newPool returns an HTTP/1.1 connection pool. With HTTP/2, one hung connection would stall every
// request.
//
// The pool ignores HTTP_PROXY and related variables, because a general-purpose proxy would be a
// single point of failure.
func (d *dialer) newPool(locate func(context.Context) (address, error), sessions tls.ClientSessionCache, maxIdle int) *http.Transport {
	type setup func(context.Context, address, string) (net.Conn, error)
	dialWith := func(connect setup) func(context.Context, string, string) (net.Conn, error) {
		return func(ctx context.Context, _, hostPort string) (net.Conn, error) {
			attempt := ctx.Value(attemptKey{}).(context.Context)
			if maxIdle == noIdleConnections {
				ctx = attempt // no later request could reuse the connection
			}
			ctx, cancel := context.WithTimeout(ctx, connectTimeout)
			defer cancel()
			at, err := locate(ctx)
			if err != nil {
				return nil, err
			}
			began := time.Now()
			connection, err := connect(ctx, at, hostPort)
			// Don't measure a connection setup that finished after its attempt ended, since the
			// member may have been paused rather than busy.
			if attempt.Err() != nil {
				return connection, err
			}
			return connection, d.noteSetup(time.Since(began), err)
		}
	}
	return &http.Transport{
		DialContext: dialWith(connectTCP),
		DialTLSContext: dialWith(func(ctx context.Context, at address, hostPort string) (net.Conn, error) {
			return d.connectTLS(ctx, at, hostPort, sessions)
		}),
		MaxIdleConnsPerHost: maxIdle,
		IdleConnTimeout:     time.Minute,
		DisableCompression:  true, // members don't compress API responses
	}
}

// noteSetup reports a connection's setup time to the pacer. It returns errShed if an overloaded
// member closed the handshake, and err otherwise.
func (d *dialer) noteSetup(took time.Duration, err error) error {
	switch {
	case err == nil:
		d.pacer.noteSuccess(took, uptime())
	case errors.As(err, new(closedHandshake)):
		d.pacer.noteClosed(took, uptime())
		if took >= minShedTime {
			return errShed
		}
	}
	return err
}

func connectTCP(ctx context.Context, at address, hostPort string) (net.Conn, error) {
	var tcp net.Dialer
	if !at.ip.IsValid() {
		return tcp.DialContext(ctx, "tcp", hostPort)
	}
	_, port, _ := net.SplitHostPort(hostPort) // can't fail: net/http joined them
	connection, err := tcp.DialContext(ctx, "tcp", net.JoinHostPort(at.ip.String(), port))
	if err == nil || !at.fallback.IsValid() || isTimeout(err) {
		return connection, err
	}
	connection, fallbackErr := tcp.DialContext(ctx, "tcp", net.JoinHostPort(at.fallback.String(), port))
	if fallbackErr != nil {
		return nil, err
	}
	return connection, nil
}

// closedHandshake means that the peer accepted the connection and then closed or reset it.
type closedHandshake struct{ error }

func (d *dialer) connectTLS(ctx context.Context, at address, hostPort string, sessions tls.ClientSessionCache) (net.Conn, error) {
	plain, err := connectTCP(ctx, at, hostPort)
	if err != nil {
		return nil, err
	}
	name, _, _ := net.SplitHostPort(hostPort)
	connection := tls.Client(plain, &tls.Config{ServerName: name, RootCAs: d.roots, ClientSessionCache: sessions})
	if err = connection.HandshakeContext(ctx); err == nil {
		return connection, nil
	}
	plain.Close()
	// A TLS alert is a net.OpError too, but it doesn't wrap a syscall error.
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, new(*os.SyscallError)) {
		return nil, closedHandshake{fmt.Errorf("TLS handshake failed: %w", err)}
	}
	return nil, err
}

// withAttempt returns the context that a request needs in order to use [dialer.newClients].
func withAttempt(ctx context.Context) context.Context {
	return context.WithValue(ctx, attemptKey{}, ctx)
}

func isTimeout(err error) bool {
	var failure net.Error
	return err == errNoResponse || errors.As(err, &failure) && failure.Timeout()
}
