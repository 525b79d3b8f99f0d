package quorate

import (
	"context"
	"math"
	"time"
)

const (
	// maxPoll is short, because a load balancer can hide a paused member.
	maxPoll = 5 * time.Second
	// waitMargin is the time for the last response of a wait.
	waitMargin = time.Second
	// minCallTime lets a single try survive the election of the cluster's leader.
	minCallTime = 3 * time.Second
)

// Wait limits how long a call waits for other clients: quorate.Wait(5 * time.Second). With 0, the
// call tries once. In an outage it returns [ErrUnavailable] a second after the limit, but not
// before three seconds have passed.
type Wait time.Duration

// A waitLimit is the end of a [Wait]. The zero value has no end.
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

// waitContext returns the context for all steps of a call that waits.
func (c *Client) waitContext(ctx context.Context, l waitLimit) (context.Context, context.CancelFunc) {
	if l.end.IsZero() {
		return bind(ctx, c.waitScope(ctx))
	}
	deadline := time.Now().Add(max(l.remaining(), minCallTime-waitMargin)).Add(waitMargin)
	return bindUntil(ctx, c.waitScope(ctx), deadline)
}
