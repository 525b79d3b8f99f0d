package quorate

import (
	"context"
	"math"
	"time"
)

const (
	// maxPoll is short because a load balancer can hide the fact that a member is paused.
	maxPoll = 5 * time.Second
	// waitMargin is the extra time we allow for a wait's final response.
	waitMargin = time.Second
	// minCallTime gives even a single try a second attempt after a frozen member.
	minCallTime = 7 * time.Second
	// briefWait limits a step that we can go on without. It's long enough to survive a Raft leader
	// election.
	briefWait = 3 * time.Second
	// maxTimeout is as good as forever, but leaves room to add durations without an overflow.
	maxTimeout = 100 * 365 * 24 * time.Hour
)

// Wait limits how long a call waits for other clients, as in quorate.Wait(5 * time.Second). Zero
// means try only once.
//
// During an outage, the call returns [ErrUnavailable] one second after the limit, but never in less
// than 7 seconds.
type Wait time.Duration

// waitLimit is the deadline for a [Wait]. The zero value means no limit.
type waitLimit struct{ end time.Time }

func limitOf(waits ...Wait) waitLimit {
	if len(waits) == 0 {
		return waitLimit{}
	}
	return waitLimit{time.Now().Add(time.Duration(waits[len(waits)-1]))}
}

func (l waitLimit) remaining() time.Duration {
	if l.end.IsZero() {
		return math.MaxInt64
	}
	return max(time.Until(l.end), 0)
}

// waitContext returns a single context that covers every step of a waiting call.
func (c *Client) waitContext(ctx context.Context, l waitLimit) (context.Context, context.CancelFunc) {
	if l.end.IsZero() {
		return bind(ctx, c.waitScope(ctx))
	}
	deadline := time.Now().Add(max(l.remaining(), minCallTime-waitMargin)).Add(waitMargin)
	return bindUntil(ctx, c.waitScope(ctx), deadline)
}
