// Package quorate is the client of Quorate: locks, elections, configurations, queues and schedules, each in one call.
//
//	q := quorate.New()
//
//	ctx, held, err := q.Lock(ctx, "nightly")
//	if err != nil {
//		return err
//	}
//	defer held.Unlock()
//	_, err = db.ExecContext(ctx, update, balance, held.Token)
//
// A [Client] has one session for all that it holds. It keeps the session alive in the background, and closes it one second after the last
// lock was released. If it cannot, it reports the loss before another client can hold the lock.
package quorate

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A Client takes locks, stands for elections and follows configurations. It is safe for concurrent use.
type Client struct {
	endpoints           []string
	namespace, name     string
	ttl, grace, timeout time.Duration
	http                http.Client
	logIn               func(context.Context) (string, error) // returns a new access token

	token atomic.Value    // the access token, a string; empty after a member refused it
	turn  atomic.Uint32   // the endpoint that answered last
	ctx   context.Context // ends with the client
	end   context.CancelCauseFunc

	mu      sync.Mutex
	session *session
	users   atomic.Int32 // how many locks, configurations and workers need the session
	running sync.Mutex   // held while a session is open
}

// An Option replaces a default of [New].
type Option func(*Client)

// Endpoints are the URLs of the members. The default is QUORATE, with commas between them, or http://127.0.0.1:2379.
func Endpoints(urls ...string) Option { return func(c *Client) { c.endpoints = urls } }

// Namespace is the namespace in which the client works. The default is QUORATE_NAMESPACE. Without that, it is the namespace of the access
// token.
func Namespace(name string) Option { return func(c *Client) { c.namespace = name } }

// Token is a function that returns the access token. The client calls it again when a member refuses the last token. The default is
// QUORATE_TOKEN.
func Token(f func(context.Context) (string, error)) Option { return func(c *Client) { c.logIn = f } }

// Password logs in as a user of the cluster.
func Password(user, password string) Option {
	return func(c *Client) {
		c.logIn = func(ctx context.Context) (string, error) {
			var answer struct{ Token string }
			err := c.Request(ctx, "POST", login, map[string]string{"name": user, "password": password}, &answer)
			return answer.Token, err
		}
	}
}

// HTTPClient is the client that sends the requests, for example with the certificates of a private authority.
func HTTPClient(client *http.Client) Option { return func(c *Client) { c.http = *client } }

// Name is the name of this client. Others see it at the locks that it holds, and in the list of the clients of a configuration. Use the
// same name after a restart. The default is the host name.
func Name(name string) Option { return func(c *Client) { c.name = name } }

// TTL is how long others wait for a lock when the machine or the network of its holder fails. The default is 10 seconds.
func TTL(ttl time.Duration) Option { return func(c *Client) { c.ttl = ttl } }

// DisconnectGrace is how long others wait for a lock when the process of its holder dies. The default is 5 seconds. With 0, another client
// can hold the lock as soon as the connection breaks, up to a second before this client notices the loss: check the token where that
// matters.
func DisconnectGrace(grace time.Duration) Option { return func(c *Client) { c.grace = grace } }

// Timeout is how long a request is tried while no member answers. The default is 30 seconds.
func Timeout(timeout time.Duration) Option { return func(c *Client) { c.timeout = timeout } }

// New returns a client. It connects with the first request.
func New(options ...Option) *Client {
	c := &Client{ttl: 10 * time.Second, grace: 5 * time.Second, timeout: 30 * time.Second, namespace: os.Getenv("QUORATE_NAMESPACE")}
	c.endpoints = []string{cmp.Or(os.Getenv("QUORATE"), "http://127.0.0.1:2379")}
	c.name, _ = os.Hostname()
	c.logIn = func(context.Context) (string, error) { return os.Getenv("QUORATE_TOKEN"), nil }
	// This is HTTP/1.1: with HTTP/2, one connection that hangs would stop all requests.
	c.http.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: 16, IdleConnTimeout: time.Minute}
	for _, option := range options {
		option(c)
	}
	c.endpoints = strings.Split(strings.Join(c.endpoints, ","), ",")
	c.grace, c.http.Timeout = min(c.grace, c.ttl), 0 // Streams have no end.
	c.turn.Store(rand.Uint32())
	c.ctx, c.end = context.WithCancelCause(context.Background())
	return c
}

// Close releases all that the client holds. The contexts of its locks end with [ErrLost].
func (c *Client) Close() error {
	c.end(fmt.Errorf("%w: the client is closed", ErrLost))
	c.running.Lock()
	defer c.running.Unlock()
	c.http.CloseIdleConnections()
	return nil
}

// path returns the path of a thing in the namespace, such as "locks/nightly".
func (c *Client) path(thing string) string {
	base := strings.TrimSuffix("/v1/ns/"+url.PathEscape(c.namespace), "/ns/")
	return base + "/" + strings.Replace(url.PathEscape(thing), "%2F", "/", 1)
}

// ErrHeld means that another client holds the lock. A [*Problem] in the error names the holder.
var ErrHeld = errors.New("quorate: another client holds the lock")

// ErrLost means that the lock is lost. It is also the [context.Cause] of the context that [Client.Lock] returned.
var ErrLost = errors.New("quorate: the lock is lost")

// ErrUnavailable means that no member answered within [Timeout]. A write may have taken effect all the same.
var ErrUnavailable = errors.New("quorate: no member answers")

// A Problem is the refusal of a request.
type Problem struct {
	Code       string          // the kind, such as "config-not-found"; it never changes, and is empty if a proxy answered
	Status     int             // the HTTP status
	Detail     string          // what happened, in words
	Holder     *Leader         // the holder of the lock, if the problem is [ErrHeld]
	Retryable  bool            // whether the same request may succeed later; the client tries that until its [Timeout]
	RetryAfter string          `json:"retry_after"` // such as "1.5s"
	Document   json.RawMessage `json:"-"`           // the whole answer
}

func (p *Problem) Error() string { return "quorate: " + p.Detail }

// Is makes the problem "lock-held" an [ErrHeld].
func (p *Problem) Is(target error) bool { return target == ErrHeld && p.Code == "lock-held" }

const pauseMin, pauseMax = 50 * time.Millisecond, time.Second // between two attempts

// forever is a duration without an end.
const forever = 1 << 62

// login is the path at which users get a token.
const login = "/v3/auth/authenticate"

// waits finds the time that a request lets a member wait.
var waits = regexp.MustCompile(`(?:[?&]wait=|"wait":"?)([0-9.]+)(ms|s|m|h)?`)

// An Answer is the whole answer to a [Client.Request].
type Answer struct {
	Status int
	Header http.Header
	Body   []byte
}

// Request sends any request of the REST API. The path is sent as it is, for example "/v1/counters/hits/increments".
//
// A body of type []byte is sent as it is, any other as JSON. The answer is a pointer for the JSON that the member sends, or an [*Answer].
// Both can be nil. A header has the form `If-Match: "7"`. If a member refuses the request, the error is a [*Problem].
//
// Request repeats the request until a member answers. A POST takes effect only once. A conditional PUT can get the status 412 because of
// its own first attempt.
func (c *Client) Request(ctx context.Context, method, path string, body, answer any, header ...string) error {
	return c.request(ctx, c.timeout, method, path, body, answer, header...)
}

// request is Request with another timeout.
func (c *Client) request(ctx context.Context, timeout time.Duration, method, path string, body, answer any, header ...string) (err error) {
	fields := http.Header{"Idempotency-Key": {newID() + newID()}} // Only a POST needs it.
	text, isRaw := body.([]byte)
	if body != nil && !isRaw {
		if text, err = json.Marshal(body); err != nil {
			return err
		}
		fields.Set("Content-Type", "application/json")
	}
	for _, line := range header {
		name, value, _ := strings.Cut(line, ":")
		fields.Set(name, strings.TrimSpace(value))
	}
	length := waits.FindStringSubmatch(path + string(text) + "&wait=0") // The first one counts.
	wait, _ := time.ParseDuration(length[1] + cmp.Or(length[2], "s"))
	patience, stop := context.WithTimeout(ctx, wait+timeout)
	defer stop()
	for pause, isRenewed := pauseMin, false; ; pause = min(2*pause, pauseMax) {
		limited, cancel := context.WithTimeout(patience, wait+min(5*time.Second, c.timeout/3)) // Then the next member is asked.
		err = c.send(limited, method, path, string(text), fields, func(response *http.Response) error {
			text, err := io.ReadAll(response.Body)
			if whole, isWhole := answer.(*Answer); isWhole {
				*whole = Answer{response.StatusCode, response.Header, text}
			} else if err == nil && answer != nil && len(text) > 0 {
				err = json.Unmarshal(text, answer)
			}
			return err
		})
		cancel()
		problem := problemOf(err)
		if problem.Status == http.StatusUnauthorized && !isRenewed {
			isRenewed = true
			c.token.Store("")
		} else if err == nil || !problem.Retryable {
			return err
		}
		after, _ := time.ParseDuration(problem.RetryAfter)
		if sleep(patience.Done(), max(after, pauseMin+rand.N(pause))); patience.Err() != nil {
			return cmp.Or(context.Cause(ctx), fmt.Errorf("%w: %w", ErrUnavailable, err))
		}
	}
}

// send sends a request once, to the member that answered last, and gives the answer to read. If the member fails, the next request goes to
// the next one.
func (c *Client) send(ctx context.Context, method, path, body string, header http.Header, read func(*http.Response) error) error {
	turn := c.turn.Load()
	url := strings.Trim(c.endpoints[turn%uint32(len(c.endpoints))], " /") + path
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil || request.URL.Host == "" {
		return &Problem{Detail: fmt.Sprintf("%q is not a URL. The URL of a member looks like http://n1:2379", url)}
	}
	request.Header = header.Clone()
	token, _ := c.token.Load().(string)
	if token == "" && path != login {
		if token, err = c.logIn(ctx); err != nil {
			return err
		}
		c.token.Store(token)
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	defer func() {
		if c.ctx.Err() != nil { // A request that races with Close can open a connection after it.
			c.http.CloseIdleConnections()
		}
	}()
	response, err := c.http.Do(request)
	if err == nil {
		defer response.Body.Close()
		if response.StatusCode < 400 {
			err = read(response)
		} else {
			text, _ := io.ReadAll(response.Body)
			problem := &Problem{Detail: fmt.Sprintf("%s %.200s", response.Status, text), Retryable: response.StatusCode > 501}
			_ = json.Unmarshal(text, problem) // A proxy sends other documents.
			problem.Status, problem.Document, err = response.StatusCode, text, problem
		}
	}
	if err != nil && problemOf(err).Retryable && context.Cause(ctx) != context.Canceled {
		c.turn.CompareAndSwap(turn, turn+1) // Another request may have done this before.
	}
	return err
}

// problemOf returns the problem in an error. An error without an answer of a member has a problem that may pass, unless the caller expects
// another type.
func problemOf(err error) *Problem {
	problem := &Problem{Retryable: !errors.As(err, new(*json.UnmarshalTypeError))}
	errors.As(err, &problem)
	return problem
}

// sleep waits until done is closed, but no longer than the duration.
func sleep(done <-chan struct{}, duration time.Duration) {
	select {
	case <-done:
	case <-time.After(duration):
	}
}

// newID returns sixteen random hexadecimal digits. As a number, they are positive.
func newID() string { return fmt.Sprintf("%x", 1<<60+rand.Int64N(7<<60)) }

// A session is shared by all locks, configurations and messages of a client. It is lost at its deadline, which is before any member can end
// it.
//
// A member ends the session when the TTL has passed since the last keepalive. A member also ends it when the disconnect grace has passed
// since the connection of the stream of events broke. The client may not notice that break. So it counts the grace from the last line that
// came.
type session struct {
	c              *Client
	id, path       string
	ctx            context.Context // ends with the session
	end            context.CancelCauseFunc
	opened         chan struct{}    // closed when a member has opened it
	began          time.Duration    // when the client made it
	renewed, heard atomic.Int64     // when the last answered keepalive was sent, and when the last line came
	claims         map[string]*Held // by kind and name, such as "locks/nightly"; the mutex of the client guards them
}

var start = time.Now()

// now returns the time on a monotonic clock.
func now() time.Duration { return time.Since(start) }

// join adds h to the session of the client, and opens a session if there is none. It stays open until the caller ends h.
func (c *Client) join(ctx context.Context, h *Held) *Held {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session == nil || c.session.ctx.Err() != nil {
		id := newID()
		c.session = &session{c: c, id: id, path: c.path("sessions/" + id), opened: make(chan struct{}), began: now(), claims: map[string]*Held{}}
		c.session.ctx, c.session.end = context.WithCancelCause(c.ctx)
		go c.session.run()
	}
	return c.session.add(ctx, h)
}

// add gives h its part of the session. When h ends, it releases what a member may have granted.
func (s *session) add(ctx context.Context, h *Held) *Held {
	kind, _, _ := strings.Cut(h.thing, "/")
	h.place = s.c.path(h.thing) + map[string]string{"locks": "/claims/", "elections": "/candidates/"}[kind] + s.id
	h.session, h.done, h.again = s, make(chan struct{}), time.NewTimer(0)
	h.life, h.end = context.WithCancelCause(s.ctx)
	h.ctx, h.cancel = context.WithCancelCause(ctx)
	context.AfterFunc(h.life, h.release)
	s.c.users.Add(1)
	return h
}

// request is the request of a client for something in the session. It waits until the session is open. Once the session is over, it returns
// ErrLost, or why no session could be opened.
func (s *session) request(ctx context.Context, timeout time.Duration, method, path string, body, answer any) error {
	select {
	case <-s.opened:
	case <-ctx.Done():
	}
	err := s.c.request(ctx, timeout, method, path, body, answer)
	if problemOf(err).Code == "session-not-found" {
		s.end(ErrLost)
		return ErrLost
	}
	return err
}

// run opens the session, keeps it alive, and closes it.
func (s *session) run() {
	s.c.running.Lock() // Otherwise this session would wait for what the one before it held.
	defer s.c.running.Unlock()
	s.renewed.Store(int64(now())) // The session may exist from now on, whichever attempt is answered.
	var answer struct{ ID string }
	options := map[string]any{"name": s.c.name, "ttl": s.c.ttl.Seconds(), "disconnect_grace": s.c.grace.Seconds()}
	err := s.c.Request(s.ctx, "PUT", s.path, options, &answer)
	if err != nil || answer.ID != s.id {
		s.end(cmp.Or(err, error(&Problem{Detail: "the server that answered is not a member of Quorate"})))
		return
	}
	close(s.opened)
	go s.follow()
	for next := now(); s.check(s.ctx) == nil; sleep(s.ctx.Done(), min(s.left(1), 100*time.Millisecond)) {
		if now() >= next && s.left(2) <= 0 {
			next = now() + s.left(1)/2
			go s.renew()
		}
	}
	_ = s.c.request(context.Background(), 2*time.Second, "DELETE", s.path, nil, nil) // Without an answer, the TTL ends it.
}

// renew sends a keepalive.
func (s *session) renew() {
	sent := now()
	if s.request(s.ctx, s.left(1)/2, "POST", s.path+"/keepalive", nil, nil) == nil { // The other half of the time is for another member.
		s.renewed.Store(int64(sent))
	}
}

// check returns ErrLost if a context of the session has ended. It ends the session if its time is over, because after a pause of the whole
// process, run may not have done so yet. It also ends a session without users. A user that joins in this moment finds the session lost, and
// joins the next one.
func (s *session) check(ctx context.Context) error {
	if s.left(1) <= 0 || s.c.users.Load() == 0 {
		s.end(ErrLost)
	}
	if ctx.Err() != nil {
		return ErrLost
	}
	return nil
}

// left returns the time until the first of so many parts of the session's life is over. The session certainly lives that long: the rest of
// the TTL and of the grace is for requests and lines that were long on their way.
func (s *session) left(parts time.Duration) time.Duration {
	renewed, heard := time.Duration(s.renewed.Load()), time.Duration(s.heard.Load())
	// Members round the grace up. Without one, they send as many lines as with a second.
	grace := max((s.c.grace + time.Second - 1).Truncate(time.Second), time.Second)
	return min(renewed+s.c.ttl*2/3/parts, max(renewed, heard)+grace*5/6/parts) - now()
}

// follow keeps a stream of events open. When the process dies, the connection closes, and the next client has the locks after the grace.
func (s *session) follow() {
	silenceMax := min((s.c.grace+time.Second)/2, 20*time.Second) // Members send at least two lines in that time.
	for ; s.check(s.ctx) == nil; sleep(s.ctx.Done(), rand.N(time.Second/2)) {
		ctx, cancel := context.WithCancelCause(s.ctx)
		silence := time.AfterFunc(silenceMax, func() { cancel(ErrUnavailable) })
		_ = s.c.send(ctx, "GET", s.path+"/events", "", http.Header{"Accept": {"application/x-ndjson"}}, func(stream *http.Response) error {
			defer func() { go s.renew() }() // The grace may have begun some time ago.
			for lines := bufio.NewReader(stream.Body); ; silence.Reset(silenceMax) {
				line, err := lines.ReadBytes('\n')
				if err != nil || s.check(s.ctx) != nil { // After a pause of the process, a line may have waited for long.
					return err
				}
				s.heard.Store(int64(now()))
				s.handle(line)
			}
		})
		cancel(nil)
	}
}

// An event is about one claim or, at the beginning of a stream, about all claims of the session. Its data and the claims have the same
// type.
type event struct {
	Event, Resource string
	Token, Revision int64 // A claim has a token if the session holds the resource. Without one, the session waits for it.
	Data            *event
	Claims          []event
}

// handle ends the locks that an event shows to be lost, and lets waiting callers ask again.
func (s *session) handle(line []byte) {
	event := event{Data: &event{}}
	_ = json.Unmarshal(line, &event) // A blank line only shows that the stream is open.
	if event.Event == "goaway" || event.Event == "auth-expired" {
		s.heard.Store(forever) // The member itself ends the stream. Then the grace does not count.
	}
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	isShown := map[string]bool{}
	for _, claim := range append(event.Data.Claims, *event.Data) {
		// The namespace before kind and name can come from the access token.
		thing, _ := url.PathUnescape(path.Base(path.Dir(claim.Resource)) + "/" + path.Base(claim.Resource))
		isShown[thing] = true
		switch h := s.claims[thing]; {
		case h != nil && h.life.Err() == nil && event.Event == "lost":
			h.lose(claim.Token)
		case h != nil && h.life.Err() == nil && claim.Token != 0:
			h.lose(claim.Token - 1)
		case claim.Token != 0 && event.Event != "lost": // A member carried out a request after the caller had stopped waiting.
			s.claims[thing] = s.add(s.ctx, &Held{thing: thing, Token: claim.Token, isAsked: true})
			s.claims[thing].end(nil) // The next caller has to wait for the release.
		}
	}
	for thing, h := range s.claims {
		if event.Event == "session" && !isShown[thing] && len(event.Data.Claims) < 1000 { // Members list no more.
			h.lose(event.Data.Revision)
		}
	}
}
