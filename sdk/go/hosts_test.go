package quorate

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// fakeMember lets clients open sessions, and answers any other request with its own address.
type fakeMember struct {
	*httptest.Server
	isSilent   atomic.Bool
	keepalives atomic.Int64
}

// newFakeMember returns a member for the caller to start, or nil if the address is unavailable.
func newFakeMember(t *testing.T, address string) *fakeMember {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil
	}
	m := &fakeMember{}
	m.Server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: m}}
	t.Cleanup(m.Close)
	return m
}

func (m *fakeMember) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if m.isSilent.Load() {
		<-r.Context().Done()
		return
	}
	if strings.HasSuffix(r.URL.Path, "/keepalive") {
		m.keepalives.Add(1)
	}
	w.Header().Set("Revision", "1")
	w.Header().Set("Served-By", m.Listener.Addr().String())
	w.Header().Set("Served-As", r.Host)
	w.Header().Set("Resumed", fmt.Sprint(r.TLS != nil && r.TLS.DidResume))
	fmt.Fprint(w, `{"keepalive_interval_ms": 100, "client_deadline_ms": 6000}`)
}

// startTwins starts two members that listen on the same port, at 127.0.0.2 and 127.0.0.3.
func startTwins(t *testing.T) (twins []*fakeMember, port string) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has several loopback addresses by default")
	}
	for range 100 {
		first := newFakeMember(t, "127.0.0.2:0")
		_, port, _ = net.SplitHostPort(first.Listener.Addr().String())
		if second := newFakeMember(t, "127.0.0.3:"+port); second != nil {
			first.Start()
			second.Start()
			return []*fakeMember{first, second}, port
		}
	}
	t.Fatal("no port is free at both addresses")
	return nil, ""
}

// newResolvingClient returns a client that looks names up by calling resolve, which returns a
// space-separated list of addresses.
func newResolvingClient(t *testing.T, resolve func(name string) string, options ...Option) *Client {
	q, err := New(append(options, WithTimeout(time.Minute), WithLogger(slog.New(slog.DiscardHandler)))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(q.Close)
	q.transport.endpoints.dialer.resolve = func(_ context.Context, _, name string) (ips []netip.Addr, _ error) {
		for text := range strings.FieldsSeq(resolve(name)) {
			ips = append(ips, netip.MustParseAddr(text))
		}
		if ips == nil {
			return nil, errors.New("no such host")
		}
		return ips, nil
	}
	return q
}

func ask(t *testing.T, q *Client) http.Header {
	t.Helper()
	response, err := q.Request(t.Context(), "GET", "me", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return response.Header
}

func TestKeepaliveIsHedgedToAnotherResolvedAddress(t *testing.T) {
	twins, port := startTwins(t)
	q := newResolvingClient(t, func(string) string { return "127.0.0.2 127.0.0.3" }, WithEndpoints("members:"+port))
	if twins[1].Listener.Addr().String() == ask(t, q).Get("Served-By") {
		slices.Reverse(twins)
	}
	// Try several times, since a stall on this machine can expire a session.
	for range 10 {
		twins[0].isSilent.Store(false)
		s := q.useSession()
		if err := s.awaitOpening(t.Context()); err != nil {
			t.Fatal(err)
		}
		twins[0].isSilent.Store(true)
		for before := twins[1].keepalives.Load(); s.check() == nil; time.Sleep(10 * time.Millisecond) {
			if twins[1].keepalives.Load() > before+1 {
				return
			}
		}
	}
	t.Error("each session was lost")
}

func TestHedgedReadTriesEveryAddressOfNewHostname(t *testing.T) {
	twins, port := startTwins(t)
	q := newResolvingClient(t, func(string) string { return "127.0.0.2 127.0.0.3" }, WithEndpoints("members:"+port))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	read := q.transport.hedge(ctx, "me", time.Second)
	defer read.stop()
	for servers := map[string]bool{}; len(servers) < len(twins); {
		response, _, err := read.next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		servers[response.Header.Get("Served-By")] = true
	}
}

func TestClientPicksUpDNSChanges(t *testing.T) {
	twins, port := startTwins(t)
	var addresses atomic.Value
	q := newResolvingClient(t, func(string) string { return addresses.Load().(string) }, WithEndpoints("members:"+port))
	e := q.transport.endpoints
	lookUp := func(result string) {
		addresses.Store(result)
		e.mu.Lock()
		e.hosts[0].lookup = nil
		e.lookUpLocked(e.hosts[0])
		done := e.hosts[0].lookup.done
		e.mu.Unlock()
		<-done
	}
	want := func(situation string, member *fakeMember, endpoints int) {
		t.Helper()
		server := ask(t, q).Get("Served-By")
		if ring, _ := e.ring(); server != member.Listener.Addr().String() || len(ring) != endpoints {
			t.Errorf("%s: the client asks %s, and has %d endpoints", situation, server, len(ring))
		}
	}
	lookUp("127.0.0.2")
	lookUp("")
	want("a failed lookup", twins[0], 1)
	lookUp("127.0.0.4")
	want("a vanished address that works", twins[0], 2)
	addresses.Store("127.0.0.3")
	twins[0].Close()
	want("a failure", twins[1], 1)
}

func TestHangingResolverDoesNotBlockOtherEndpoints(t *testing.T) {
	member := newFakeMember(t, "127.0.0.1:0")
	member.Start()
	resolve := func(name string) string {
		if name == "hanging" {
			<-t.Context().Done()
		}
		return ""
	}
	q := newResolvingClient(t, resolve, WithEndpoints("unknown:1", "hanging:1", member.URL))
	e := q.transport.endpoints
	// We can't use WithEndpointsInOrder, because it would start probing before we've replaced the
	// resolver.
	slices.SortFunc(e.hosts, func(a, b *host) int { return strings.Compare(b.name, a.name) })
	e.selection = newSelection(e.hosts[0].endpoints[0])
	ask(t, q)
}

func TestLocalhostConnectsImmediatelyOverIPv4OrIPv6(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		member := newFakeMember(t, address)
		if member == nil {
			t.Skip("this machine has no ", address)
		}
		member.Start()
		_, port, _ := net.SplitHostPort(member.Listener.Addr().String())
		q := newResolvingClient(t, func(string) string { return "::1 127.0.0.1" }, WithEndpoints("localhost:"+port))
		e := q.transport.endpoints
		// Make a single attempt with no timeout.
		if _, err := q.transport.exchange(t.Context(), e.current(), &request{method: "GET", path: "me", header: http.Header{}}, nil); err != nil {
			t.Errorf("with a member at %s: %v", address, err)
		}
		if ring, _ := e.ring(); len(ring) != 1 {
			t.Errorf("localhost has %d endpoints", len(ring))
		}
	}
}

func TestCertificateCheckAndHostHeaderUseHostname(t *testing.T) {
	member := newFakeMember(t, "127.0.0.1:0")
	member.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	member.StartTLS() // valid for example.com and 127.0.0.1
	_, port, _ := net.SplitHostPort(member.Listener.Addr().String())
	connect := func(name string) *Client {
		q := newResolvingClient(t, func(string) string { return "127.0.0.1" }, WithEndpoints("https://"+name+":"+port))
		q.transport.endpoints.dialer.roots = x509.NewCertPool()
		q.transport.endpoints.dialer.roots.AddCert(member.Certificate())
		return q
	}
	if host := ask(t, connect("example.com")).Get("Served-As"); host != "example.com:"+port {
		t.Errorf("got the host %s", host)
	}
	if _, err := connect("other.test").Request(t.Context(), "GET", "me", nil, nil); !errors.Is(err, ErrInvalid) {
		t.Errorf("with another name, got the error %v", err)
	}
}

func TestNewConnectionResumesTLSSession(t *testing.T) {
	member := newFakeMember(t, "127.0.0.1:0")
	member.StartTLS()
	q := newResolvingClient(t, nil, WithEndpoints(member.URL))
	q.transport.endpoints.dialer.roots = x509.NewCertPool()
	q.transport.endpoints.dialer.roots.AddCert(member.Certificate())
	for _, want := range []string{"false", "true"} {
		if got := ask(t, q).Get("Resumed"); got != want {
			t.Errorf("resumed: %s, want %s", got, want)
		}
		q.transport.endpoints.closeIdleConnections()
	}
}
