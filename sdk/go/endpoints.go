package quorate

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
)

var errMoved = errors.New("the client switched to another endpoint")

// endpoints chooses the member for each attempt.
type endpoints struct {
	hosts  []*host
	dialer *dialer

	mu        sync.Mutex // also guards mutable host, endpoint, and selection fields
	selection *selection
	sessions  int           // number of sessions sending keepalives
	resolved  chan struct{} // closed and replaced when a name resolves
}

// selection identifies the current endpoint. It's replaced on every failover and failback.
type selection struct {
	endpoint *endpoint
	detour   *endpoint // where requests go after a timeout, or nil

	polls      context.Context // canceled when the endpoint fails
	endPolls   context.CancelCauseFunc
	streams    context.Context // canceled along with polls, and on failback
	endStreams context.CancelCauseFunc
}

// route holds an attempt's endpoint, along with the selection that was current when the attempt
// started. Remembering the selection keeps a late failure from triggering another failover after
// the client has already switched.
type route struct {
	*endpoint
	selection *selection
}

func (r route) isAtCurrent() bool { return r.endpoint == r.selection.endpoint }

func newEndpoints(o clientOptions, dialer *dialer) (*endpoints, error) {
	e := &endpoints{dialer: dialer, resolved: make(chan struct{})}
	for text := range strings.SplitSeq(strings.Join(o.endpoints, ","), ",") {
		text = strings.TrimSpace(text)
		if strings.Contains(text, "@") {
			return nil, invalid("endpoint URLs must not contain credentials; specify them separately")
		}
		if !strings.Contains(text, "://") {
			text = defaultScheme(o, text) + text
		}
		parsed, err := url.Parse(text)
		if err != nil || parsed.Host == "" || parsed.Scheme != "http" && parsed.Scheme != "https" {
			return nil, invalid("invalid endpoint %q: expected a URL such as http://host:2379", text)
		}
		if parsed.Scheme == "http" && o.hasTLSSetting() {
			return nil, invalid("endpoint %q is unencrypted, but TLS is configured; use https:// or remove the TLS settings", text)
		}
		e.hosts = append(e.hosts, e.newHost(strings.TrimRight(text, "/"), parsed.Hostname()))
	}
	if !o.endpointsInOrder {
		// Shuffle so that the clients of a failed member spread out across the remaining members.
		shuffle(e.hosts)
	}
	e.selection = newSelection(e.hosts[0].endpoints[0])
	return e, nil
}

// defaultScheme returns the scheme for an endpoint that doesn't have one.
func defaultScheme(o clientOptions, address string) string {
	hasCredentials := o.token != nil || o.user != nil
	// We can't inspect a custom transport's TLS settings, so we assume that it uses TLS.
	if o.hasTLSSetting() || o.roundTripper != nil || hasCredentials && !isLoopback(address) {
		return "https://"
	}
	return "http://"
}

func isLoopback(address string) bool {
	parsed, err := url.Parse("//" + address)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(parsed.Hostname())
	return err == nil && ip.IsLoopback() || strings.EqualFold(parsed.Hostname(), "localhost")
}

func shuffle[T any](items []T) {
	rand.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
}

func newSelection(at *endpoint) *selection {
	s := &selection{endpoint: at}
	s.polls, s.endPolls = context.WithCancelCause(context.Background())
	s.streams, s.endStreams = context.WithCancelCause(s.polls)
	return s
}

// urls returns the configured URLs in sorted order.
func (e *endpoints) urls() (urls []string) {
	for _, host := range e.hosts {
		urls = append(urls, host.url)
	}
	slices.Sort(urls)
	return urls
}

// describe formats an endpoint for logging. It includes the IP address, since all of the members
// may share one name.
func (e *endpoints) describe(target *endpoint) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if ip := target.address.ip; ip.IsValid() {
		return target.host.url + " (" + ip.String() + ")"
	}
	return target.host.url
}

func (e *endpoints) current() route {
	e.mu.Lock()
	defer e.mu.Unlock()
	return route{e.selection.endpoint, e.selection}
}

// routeTo returns a route to target. A failure on this route only causes a failover if target is
// the current endpoint.
func (e *endpoints) routeTo(target *endpoint) route {
	return route{target, e.current().selection}
}

// requestRoute returns the route for a request's next attempt, given its own detour if it has one.
func (e *endpoints) requestRoute(own route) route {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.selection.detour != nil {
		return route{e.selection.detour, e.selection}
	}
	return e.retryRouteLocked(own)
}

// streamRoute is like requestRoute, but streams don't share the detours of other requests.
func (e *endpoints) streamRoute(own route) route {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.retryRouteLocked(own)
}

// retryRouteLocked keeps a retry on its detour, even after a keepalive has cleared the detour for
// other requests. Otherwise, the request might never escape a member that acknowledges keepalives
// but stalls on everything else.
func (e *endpoints) retryRouteLocked(own route) route {
	if own.selection == e.selection && e.sessions > 0 {
		return own
	}
	return route{e.selection.endpoint, e.selection}
}

// ring returns all of the endpoints, starting with the current one. It also returns a channel that
// is closed when more endpoints may be available.
func (e *endpoints) ring() ([]*endpoint, <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.ringLocked(e.selection.endpoint), e.resolved
}

func (e *endpoints) ringLocked(first *endpoint) []*endpoint {
	var all []*endpoint
	for _, host := range e.hosts {
		all = append(all, host.endpoints...)
	}
	position := slices.Index(all, first) // -1 if a lookup dropped the endpoint
	others := slices.Concat(all[position+1:], all[:max(position, 0)])
	return slices.Insert(slices.DeleteFunc(others, func(each *endpoint) bool { return each.hasVanished }), 0, first)
}

func (e *endpoints) after(previous *endpoint) *endpoint {
	e.mu.Lock()
	defer e.mu.Unlock()
	ring := e.ringLocked(previous)
	return ring[1%len(ring)]
}

// before returns the endpoints of the hosts that are listed before the given one.
func (e *endpoints) before(last *host) (earlier []*endpoint) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, host := range e.hosts[:slices.Index(e.hosts, last)] {
		earlier = append(earlier, host.endpoints...)
	}
	return earlier
}

// beginKeepalives makes keepalives responsible for detecting an unresponsive member, until end is
// called.
func (e *endpoints) beginKeepalives() (end func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.sessions++
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.sessions--; e.sessions == 0 {
			e.selection.detour = nil
		}
	}
}

func (e *endpoints) hasKeepalives() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.sessions > 0
}

// detourAfter returns the route on which to retry a failed attempt. If other requests were using
// the failed endpoint too, they follow it there for as long as keepalives are running.
func (e *endpoints) detourAfter(failed route) route {
	next := e.after(failed.endpoint)
	e.mu.Lock()
	defer e.mu.Unlock()
	if s := failed.selection; e.sessions > 0 && failed.endpoint == cmp.Or(s.detour, s.endpoint) {
		s.setDetour(next)
	}
	return route{next, failed.selection}
}

func (s *selection) setDetour(to *endpoint) {
	s.detour = to
	if to == s.endpoint {
		s.detour = nil
	}
}

// endDetour sends requests back to the current endpoint once a keepalive has been acknowledged.
func (e *endpoints) endDetour() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.selection.detour = nil
}

// takeDetour routes requests to the given endpoint. It returns false if no keepalives are running,
// since nothing would clear the detour.
func (e *endpoints) takeDetour(to *endpoint) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.sessions > 0 {
		e.selection.setDetour(to)
	}
	return e.sessions > 0
}

// leave switches to another endpoint. It returns false if a different switch happened first.
func (e *endpoints) leave(from *selection, to *endpoint) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	defer from.endPolls(errMoved)
	return e.replaceLocked(from, to)
}

// returnTo is like leave, but it doesn't interrupt long polls, since their endpoint hasn't failed.
func (e *endpoints) returnTo(from *selection, to *endpoint) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	defer from.endStreams(errMoved)
	return e.replaceLocked(from, to)
}

func (e *endpoints) replaceLocked(from *selection, to *endpoint) bool {
	if e.selection != from {
		return false
	}
	e.selection = newSelection(to)
	return true
}

func (e *endpoints) closeIdleConnections() {
	ring, _ := e.ring()
	for _, endpoint := range ring {
		endpoint.requests.CloseIdleConnections()
	}
}
