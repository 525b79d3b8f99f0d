package quorate

import (
	"context"
	"sync"
	"time"
	"weak"
)

// closeTimeout is how long Close waits for sessions to be deleted. Any that remain are left to
// expire.
const closeTimeout = 5 * time.Second

// Client is a client for a Quorate cluster. It's safe for concurrent use, so an application only
// needs one.
type Client struct {
	options   clientOptions
	observer  *observer
	transport *transport
	gates     gates

	// waiters counts the acquisitions that may have a queued claim. That includes one whose request
	// is still in flight, since a member can queue a claim before we hear about it.
	waiters activity
	// withdrawals is canceled for good once a cut stream has cost a waiter its place. Until then,
	// session streams ask the member to withdraw queued claims when they close.
	withdrawals     context.Context
	stopWithdrawals context.CancelFunc

	sessionDir *sessionDir // nil if there's none

	declaredLimits sync.Map // the limit that this client last declared for each semaphore

	intake      context.Context // canceled when shutdown starts
	stopIntake  context.CancelCauseFunc
	lifetime    context.Context // canceled after the drain
	endLifetime context.CancelCauseFunc

	work         activity // what the drain waits for
	openSessions activity // sessions' background tasks and deletions
	running      sync.Map // holder to worker; removed once it stops or is logged
	appliers     sync.Map // the set of appliers for open settings

	mu       sync.Mutex // also guards mutable session and claim fields
	session  *session   // shared by claims, deliveries, and reports; nil until needed
	reopenAt time.Time  // end of the backoff after a missed deadline

	overdueDeletions []request // session deletions not acknowledged within a TTL
}

// New creates a client, or returns an error if an option is invalid. The client doesn't connect
// until its first call, unless it finds a dead process in its [WithSessionDir] directory.
func New(options ...Option) (*Client, error) {
	o := applyOptions(defaultOptions(), options)
	if o.ttl <= 0 || o.timeout <= 0 {
		return nil, invalid("TTL and timeout must be positive")
	}
	if o.user != nil && *o.user == "" {
		return nil, invalid("username must not be empty")
	}
	if o.tokenError != nil && o.user == nil {
		return nil, o.tokenError
	}
	if o.inOrderError != nil {
		return nil, o.inOrderError
	}
	observer := &observer{logger: o.logger, onState: o.onState, onError: o.onError, lastHook: new(sync.WaitGroup)}
	transport, err := newTransport(o, observer)
	if err != nil {
		return nil, err
	}
	sessionDir, err := newSessionDir(o.sessionDir, o.logger)
	if err != nil {
		return nil, err
	}
	c := &Client{options: o, observer: observer, transport: transport, sessionDir: sessionDir}
	c.lifetime, c.endLifetime = context.WithCancelCause(context.Background())
	c.intake, c.stopIntake = context.WithCancelCause(c.lifetime)
	c.withdrawals, c.stopWithdrawals = context.WithCancel(context.Background())
	if o.endpointsInOrder {
		go transport.failBack(c.intake)
	}
	if sessionDir != nil {
		go watchSessionDir(c.lifetime, weak.Make(c), observer.reporter("session directory"))
	}
	return c, nil
}

// Shutdown drains the client and then closes it.
//
// Workers stop taking messages, waiting calls and streams fail with [ErrClosed], and leaders'
// contexts are canceled. Shutdown then waits for leaders and handlers to return and for every lock
// to be released, including any that the caller holds. Leaders, handlers, and lock holders can all
// keep using the client in the meantime. To acquire a lock or wait, though, they must pass the
// context that the client gave them, or another context that carries its values.
//
// If ctx is done first, Shutdown cancels every holder's context, gives the holders one more second
// to stop, and returns ctx's error. We recommend a 15-second timeout, so that this happens before
// Kubernetes kills the process.
//
// A holder that is still running keeps its claim or message until it stops or the session expires.
// If no holders remain, Shutdown deletes the session, which can take up to 5 more seconds during an
// outage.
func (c *Client) Shutdown(ctx context.Context) error {
	c.stopIntake(ErrClosed)
	err := c.work.wait(ctx)
	c.Close()
	return err
}

// Close is like [Client.Shutdown] without the drain, so handlers don't get a chance to finish. Like
// [Settings.Close], it first waits briefly for any configuration release that is being applied.
//
// If Close runs as a deferred call during a panic, it reports each configuration's current release
// as failed and then lets the panic continue.
func (c *Client) Close() {
	if value := recover(); value != nil {
		defer panic(value)
		c.reportPanic(value)
	}
	c.stopIntake(ErrClosed)
	var closing sync.WaitGroup
	for a := range c.appliers.Range {
		closing.Go(a.(*applier).close)
	}
	closing.Wait()
	c.endLifetime(ErrClosed)
	c.finishDrain(&c.work, nil)
	if !c.openSessions.waitAtMost(closeTimeout) {
		c.observer.logger.Warn("quorate: failed to close the session; claims may remain held until it expires")
	}
	c.transport.endpoints.closeIdleConnections()
}

// call sends a request, bounded by the client's timeout, and decodes the response into result
// unless result is nil.
func (c *Client) call(ctx context.Context, r request, result any) error {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	return c.transport.fetch(ctx, r, result)
}

func (c *Client) callContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return bindUntil(ctx, c.lifetime, time.Now().Add(c.options.timeout))
}

// holderKey marks a context as belonging to a handler or holder that shutdown will wait for.
type holderKey struct{}

// waitScope returns the context that interrupts the caller's waits. Waits are normally interrupted
// as soon as shutdown starts, but the drain lets handlers and holders finish.
func (c *Client) waitScope(ctx context.Context) context.Context {
	if ctx.Value(holderKey{}) != nil {
		return c.lifetime
	}
	return c.intake
}
