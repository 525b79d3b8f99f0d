package quorate

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Response is the result of a successful [Client.Request].
type Response struct {
	Status int
	Header http.Header
	Body   []byte

	sentAt time.Duration // uptime when the successful attempt was sent
}

// Decode unmarshals the JSON body into result.
func (r *Response) Decode(result any) error { return unexpected(json.Unmarshal(r.Body, result)) }

// Request sends an arbitrary request to the REST API.
//
// Paths such as "counters/hits" and "/v1/counters/hits" are resolved within the client's namespace.
// A []byte or string body is sent as is, and anything else is encoded as JSON. Both body and header
// may be nil.
//
// If the outcome of a write is unknown, the client only resends the request if its path is under
// /v1 and it has an Idempotency-Key. Namespaced POSTs get a key by default. Other writes fail with
// [ErrOutcomeUnknown].
//
// To long-poll, put the wait in the query, as in "barriers/schema?wait=20s". The call's deadline is
// extended by that long.
func (c *Client) Request(ctx context.Context, method, path string, body any, header http.Header) (*Response, error) {
	target, err := url.Parse(absolutePath(c.options.namespace, path))
	if err != nil {
		return nil, invalid("%v", err)
	}
	wait, _ := time.ParseDuration(target.Query().Get("wait")) // most requests have no wait
	wait = min(max(wait, 0), maxTimeout)
	ctx, cancel := bindUntil(ctx, c.lifetime, time.Now().Add(wait+c.options.timeout))
	defer cancel()
	r := request{method: method, path: path, body: body, header: header, poll: wait}
	// Members only accept an idempotency key if it makes the write safe to repeat.
	hasKey := header.Get("Idempotency-Key") != "" && strings.HasPrefix(target.Path, "/v1/")
	getsKey := method == "POST" && strings.HasPrefix(absolutePath("any", path), "/v1/ns/")
	if r.isWrite() && !hasKey && !getsKey {
		r.kind = unrepeatable
	}
	return c.transport.do(ctx, r)
}

type request struct {
	kind   requestKind
	method string
	path   string
	body   any
	header http.Header
	err    error // an argument error for the transport to return

	endpoint      *endpoint       // nil lets the transport choose
	poll          time.Duration   // how long the server may wait
	isStream      bool            // the response must be an event stream
	isUrgent      bool            // mustn't wait behind a burst of requests
	logsInLocally bool            // the member checks the password without a quorum
	isUnpaced     bool            // a lock depends on this request, so retries skip the pacer
	skipBackoff   <-chan struct{} // interrupts the pacer's delay
	update        func(*request)  // if set, runs before each attempt
	attemptScope  context.Context // if set, ends a running attempt in place of the call's context

	// The transport sets the fields below.
	attemptTimeout time.Duration
	phase          phase
	lastFailure    failure
	detour         route        // for the next attempt, or zero if none
	mayBeSent      *atomic.Bool // for this attempt; nil if not needed
}

func (r request) isWrite() bool { return r.method != "GET" && r.method != "HEAD" }

// withIdempotencyKey ensures that the request is applied at most once, however many attempts it
// takes. POST requests don't need it.
func (r request) withIdempotencyKey() request {
	r.header = http.Header{"Idempotency-Key": {rand.Text()}}
	return r
}

func (r request) unpaced() request {
	r.isUnpaced = true
	return r
}

// backOff sleeps between attempts. If the last attempt timed out, it gives the next one a longer
// timeout.
func (t *transport) backOff(ctx context.Context, r *request, delays *backoff) {
	if r.lastFailure.error == errNoResponse {
		r.attemptTimeout = min(2*r.attemptTimeout, maxAttemptTimeout)
	}
	delay := max(delays.next(), r.lastFailure.retryAfter)
	var paced time.Duration
	if r.lastFailure.error != nil && !r.isUnpaced {
		paced = t.pacer.retryDelay(ctx)
	}
	sleep(ctx, delay, nil)
	if paced > delay {
		sleep(ctx, paced-delay, r.skipBackoff)
	}
}

// encode returns the header and body that all attempts share.
func (r request) encode() (http.Header, []byte, error) {
	header := http.Header{}
	if r.method == "POST" && r.kind != unrepeatable {
		header.Set("Idempotency-Key", rand.Text())
	}
	var body []byte
	switch value := r.body.(type) {
	case nil:
	case []byte:
		body = value
	case string:
		body = []byte(value)
	default:
		var err error
		if body, err = json.Marshal(value); err != nil {
			return nil, nil, invalid("%v", err)
		}
		header.Set("Content-Type", "application/json")
	}
	for name, values := range r.header {
		if strings.ContainsAny(strings.Join(values, ""), "\r\n\x00") {
			return nil, nil, invalid("header %s contains a control character", name)
		}
		header[http.CanonicalHeaderKey(name)] = values
	}
	return header, body, r.err
}

// globalCollections lists the paths under /v1 that aren't namespaced.
var globalCollections = []string{"ns", "kv", "kv-entries", "watch", "cluster", "me", "namespaces", "tokens", "stream-tickets"}

// absolutePath returns the full request path, adding the namespace unless the path is a global one.
func absolutePath(namespace, path string) string {
	path = strings.TrimPrefix(path, "/v1/")
	if strings.HasPrefix(path, "/") {
		return path
	}
	collection := path
	if end := strings.IndexAny(path, "/?"); end >= 0 {
		collection = path[:end]
	}
	if namespace == "" || slices.Contains(globalCollections, collection) {
		return "/v1/" + path
	}
	return "/v1/ns/" + escape(namespace) + "/" + path
}
