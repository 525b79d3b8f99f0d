// Locks, elections, configurations, queues and schedules.

package quorate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// A Held is a lock that this client holds, or an election that it won.
type Held struct {
	Name string
	// Token is the fencing token. It rises with every holder. Give it to whatever the lock protects, and let that refuse a lower one:
	// nothing else helps if the process pauses between a check and a write, or if the machine sleeps.
	Token int64

	// The thing is "locks/nightly". It is empty for a worker or a configuration, which only need the session. The place is the path of the
	// claim. The query names the claim of a lock, so that a late release cannot hit the next one.
	thing, place, query string
	body                map[string]any // of the request for the claim
	deadline            time.Time      // the end of the wait
	session             *session

	// The life ends when the lock is lost or given up. Then ctx ends, too. It also ends with the context of the caller.
	life, ctx   context.Context
	end, cancel context.CancelCauseFunc
	done        chan struct{} // closed when the next caller of this process can ask for the lock
	again       *time.Timer   // fires when a waiting caller has to ask again
	isAsked     bool          // whether a member may have a claim for it
	gone        int64         // tokens up to this one are lost
}

// A Leader is the leader of an election, or the holder of a lock.
type Leader struct {
	Session, Name, Value string    // the value is that of [Client.Elect]
	Token                int64     // the fencing token
	Since                time.Time // zero if the member does not know it
}

// A LockOption changes how [Client.Lock] and [Client.Elect] work.
type LockOption func(*Held)

// Wait is the longest time to wait for the lock. 0 tries once. Without this option there is no limit.
func Wait(wait time.Duration) LockOption { return func(h *Held) { h.deadline = time.Now().Add(wait) } }

// Meta is shown to others with the holder of a lock. It has to be an object in JSON.
func Meta(meta any) LockOption { return func(h *Held) { h.body["meta"] = meta } }

// Lock takes a lock. Clients get it in the order of their requests. Callers of the same client exclude each other as well, so a lock is not
// reentrant.
//
// The returned context ends with the cause [ErrLost] before another client can hold the lock. It also ends with ctx and with [Held.Unlock].
// After an error it is ctx itself. The error is [ErrHeld] if the lock was not free within [Wait].
func (c *Client) Lock(ctx context.Context, name string, options ...LockOption) (context.Context, *Held, error) {
	hold := newID()
	return c.take(ctx, Held{Name: name, thing: "locks/" + name, query: "?hold=" + hold, body: map[string]any{"hold": hold}}, options)
}

// Elect stands for election and returns when this client leads. It works as [Client.Lock] does. Others read the value with [Client.Leader].
func (c *Client) Elect(ctx context.Context, name, value string, options ...LockOption) (context.Context, *Held, error) {
	return c.take(ctx, Held{Name: name, thing: "elections/" + name, body: map[string]any{"value": value}}, options)
}

// Leader returns the leader of an election, or nil if there is none.
func (c *Client) Leader(ctx context.Context, name string) (*Leader, error) {
	var election struct{ Leader *Leader }
	err := c.Request(ctx, "GET", c.path("elections/"+name), nil, &election)
	return election.Leader, err
}

// Check returns [ErrLost] if the lock is lost or unlocked. After a pause of the whole process, it is right at once.
func (h *Held) Check() error { return h.session.check(h.life) }

// Unlock gives the lock to the next client, or returns [ErrLost]. A second call changes nothing. If no member answers within a second,
// Unlock returns and the client goes on trying.
func (h *Held) Unlock() error {
	_ = h.Check() // This notices a loss in a pause of the process.
	h.end(nil)
	sleep(h.done, time.Second)
	if context.Cause(h.life) != context.Canceled {
		return ErrLost
	}
	return nil
}

func (c *Client) take(ctx context.Context, wish Held, options []LockOption) (context.Context, *Held, error) {
	wish.deadline = time.Now().Add(forever)
	for _, option := range options {
		option(&wish)
	}
	for {
		h := wish
		c.join(ctx, &h)
		err := cmp.Or(h.claim(), h.Check())
		if err == nil {
			return h.ctx, &h, nil
		}
		_ = h.Unlock()
		if err != ErrLost || ctx.Err() != nil {
			return ctx, nil, cmp.Or(context.Cause(ctx), err)
		}
	}
}

// claim asks for the thing until the session holds it. Events only say when to ask again, because they can be late.
func (h *Held) claim() error {
	s := h.session
	for {
		isLast := !time.Now().Before(h.deadline)
		s.c.mu.Lock()
		first := cmp.Or(s.claims[h.thing], h) // A session has one claim on a thing. If two callers asked for it, both would get it.
		s.claims[h.thing], h.gone = first, 0  // The next answer is newer than all events until now.
		s.c.mu.Unlock()
		h.again.Reset(min(max(time.Until(h.deadline), pauseMin), 30*time.Second)) // Some proxies hold events back.
		if first == h {
			if h.query != "" { // Only a lock can give the place up with the last request. Then the refusal names the holder.
				h.body["keep_position"] = !isLast
			}
			var answer struct{ Token int64 }
			err := s.request(h.ctx, s.c.timeout, "PUT", h.place, h.body, &answer)
			h.isAsked = problemOf(err).Code != "lock-held"
			s.c.mu.Lock()
			if answer.Token > h.gone { // Otherwise the event of the loss was faster than the answer.
				h.Token = answer.Token
			}
			s.c.mu.Unlock()
			if err != nil || h.Token != 0 {
				return err
			}
		}
		if h.ctx.Err() != nil || isLast && first.life.Err() == nil { // A caller that is leaving does not hold the lock.
			var found struct{ Holder, Leader *Leader }
			err := s.request(h.ctx, s.c.timeout, "GET", s.c.path(h.thing), nil, &found)
			return cmp.Or(err, error(&Problem{Code: "lock-held", Status: 409, Detail: h.Name + " is not free", Holder: cmp.Or(found.Holder, found.Leader)}))
		}
		select {
		case <-first.done:
		case <-h.again.C:
		case <-h.ctx.Done():
		}
	}
}

// lose ends the lock if its token is among those that are gone. If the caller still waits, it asks again.
func (h *Held) lose(gone int64) {
	h.gone = max(h.gone, gone)
	if h.Token != 0 && h.Token <= h.gone {
		h.end(ErrLost)
	}
	h.again.Reset(0)
}

// release runs once, when the life of h has ended. It gives back what a member may have granted, until a member answers or the session is
// over. Then the next caller of this process can ask.
func (h *Held) release() {
	h.cancel(context.Cause(h.life))
	s := h.session
	if s.ctx.Err() == nil && h.isAsked {
		path, match := h.place+h.query, "If-Match: *"
		if h.Token != 0 {
			path, match = h.place, fmt.Sprintf(`If-Match: "%d"`, h.Token)
		}
		_ = s.c.request(s.ctx, forever, "DELETE", path, nil, nil, match)
	}
	s.c.mu.Lock()
	if s.claims[h.thing] == h {
		delete(s.claims, h.thing)
	}
	s.c.mu.Unlock()
	close(h.done)
	time.AfterFunc(time.Second, func() { s.c.users.Add(-1) }) // The next user finds the session open.
}

const pollFor = "50s" // how long a member may wait for a release or a message

// Settings is the newest release of a configuration that the service has accepted.
type Settings[T any] struct {
	release atomic.Pointer[release[T]]
	close   context.CancelFunc
}

type release[T any] struct {
	Version int64
	Values  T
}

// Values returns the values of the release.
func (s *Settings[T]) Values() T { return s.release.Load().Values }

// Version returns the number of the release.
func (s *Settings[T]) Version() int64 { return s.release.Load().Version }

// Close stops following the configuration. The values stay.
func (s *Settings[T]) Close() { s.close() }

// A ConfigOption changes how [Config] works.
type ConfigOption func(*follower)

// Labels describe this client. Rollouts can begin with some of them.
func Labels(labels map[string]string) ConfigOption { return func(f *follower) { f.labels = labels } }

// Cache is a file for the last release. [Config] returns that release if no member answers within [Timeout], or before the context ends.
func Cache(file string) ConfigOption { return func(f *follower) { f.cache = file } }

// Config reads a configuration, such as "shop/prod", into a T and follows it until [Settings.Close]. The context is only for the first
// release. If nothing is published yet, the error is the [*Problem] "config-not-found".
//
// Config gives each release to apply, which can be nil, and reports the result to the members. If apply returns an error, the settings stay
// as they are and a rollout stops.
func Config[T any](ctx context.Context, c *Client, set string, apply func(T) error, options ...ConfigOption) (*Settings[T], error) {
	settings := &Settings[T]{}
	f := &follower{c: c, name: c.name, names: 1, path: c.path("configs/") + set, labels: map[string]string{}}
	f.apply = func(document []byte) error {
		next := &release[T]{}
		err := json.Unmarshal(document, next)
		if err == nil && apply != nil {
			err = apply(next.Values)
		}
		f.report = map[string]any{"version": next.Version, "status": "applied", "labels": f.labels}
		if err != nil {
			f.report["status"], f.report["error"] = "failed", fmt.Sprintf("%.1000s", err)
			return err
		}
		settings.release.Store(next)
		if f.cache != "" {
			if err = os.WriteFile(f.cache+".new", document, 0o600); err == nil {
				err = os.Rename(f.cache+".new", f.cache)
			}
		}
		return err
	}
	for _, option := range options {
		option(f)
	}
	err := f.step(ctx)
	if last, fault := os.ReadFile(f.cache); fault == nil && (errors.Is(err, ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)) {
		err = f.apply(last)
	}
	if err != nil {
		return nil, err
	}
	ctx, settings.close = context.WithCancel(c.ctx)
	go func() {
		for ; ctx.Err() == nil; sleep(ctx.Done(), pauseMax) {
			_ = f.step(ctx) // After a failure, the next step does the same.
		}
	}()
	return settings, nil
}

// A follower keeps up with a configuration, whatever the type of its values is.
type follower struct {
	c *Client
	// The path is that of the configuration, the name that of this client in its list, and the tag that of the last release.
	path, name, tag, cache string
	names                  int // how many names the client has tried
	labels                 map[string]string
	apply                  func(document []byte) error
	report                 map[string]any // whether the last release was applied; after the report, the session in which it was sent
}

// step waits for a release, applies it and reports the result. A client that may not report still gets releases.
func (f *follower) step(ctx context.Context) error {
	h := f.c.join(ctx, &Held{})
	defer h.end(nil)
	var labels []string
	for label, value := range f.labels {
		labels = append(labels, label+":"+value)
	}
	query := url.Values{"client": {f.name}, "client_labels": {strings.Join(labels, ",")}}
	if f.report["session"] == h.session.id {
		query.Set("wait", pollFor)
	}
	var answer Answer
	err := f.c.Request(ctx, "GET", f.path+"?"+query.Encode(), nil, &answer, "If-None-Match: "+f.tag)
	if err == nil && answer.Status == 200 {
		f.tag = answer.Header.Get("ETag")
		err = f.apply(answer.Body)
	}
	if f.report == nil || f.report["session"] == h.session.id {
		return err
	}
	f.report["session"] = h.session.id
	fault := h.session.request(h.ctx, f.c.timeout, "PUT", f.path+"/clients/"+url.PathEscape(f.name), f.report, nil)
	if fault != nil {
		f.report["session"] = nil
	}
	// Another session has reported under this name. It can be that of this service before a restart, which ends within the TTL. So the client
	// takes another name only after that time.
	if problemOf(fault).Code == "client-conflict" && now() > h.session.began+f.c.ttl+2*time.Second {
		f.names++
		f.name = fmt.Sprint(f.c.name, "-", f.names)
	}
	return err
}

// A Message is a message of a queue, or a tick of a schedule.
type Message struct {
	ID      string `json:"message"`
	Value   string // text, or other bytes as base64; for a tick, the time at which it was due, such as "2026-12-22T03:00:00.000Z"
	Attempt int    // 1 for the first worker that gets it
	Token   int64  // the fencing token, as in [Held]
}

// Work gives the messages of a queue to the handler until ctx ends. It returns nil then. For several messages at once, call it in several
// goroutines.
//
// A message is done when the handler returns nil. After an error, a worker gets it again after 1 s, then 2 s, and up to 5 minutes. The
// context of the handler ends with ctx and, with the cause [ErrLost], before another worker can get the message.
func (c *Client) Work(ctx context.Context, queue string, handler func(context.Context, Message) error) error {
	claims := c.path("queues/"+queue) + "/claims"
	for ctx.Err() == nil {
		h := c.join(ctx, &Held{}) // It has no claim, but keeps the session open.
		var taken struct {
			Message
			Claim string
		}
		err := h.session.request(h.ctx, forever, "POST", claims, map[string]any{"session": h.session.id, "wait": pollFor}, &taken)
		if taken.Claim != "" {
			method, path, result := "DELETE", claims+"/"+taken.Claim, any(nil)
			if handler(h.ctx, taken.Message) != nil {
				method, path, result = "POST", path+"/nack", map[string]any{"delay": min(1<<min(taken.Attempt-1, 9), 300)} // in seconds
			}
			_ = c.request(h.session.ctx, forever, method, path, result, nil)
		}
		h.end(nil)
		if err != nil && err != ErrLost && !errors.Is(err, ErrUnavailable) && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// Every runs a job at the times of a crontab(5) line, once for all clients that name the same schedule. It gives the ticks to the handler
// as [Client.Work] does. The time zone is a name such as "Europe/Berlin". Without one, it is UTC.
func (c *Client) Every(ctx context.Context, name, cron string, handler func(context.Context, Message) error, timeZone ...string) error {
	schedule := map[string]any{"cron": cron, "time_zone": append(timeZone, "UTC")[0]}
	if err := c.request(ctx, forever, "PUT", c.path("schedules/"+name), schedule, nil); err != nil && ctx.Err() == nil {
		return err
	}
	return c.Work(ctx, name, handler)
}
