package quorate

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxReconnectDelay     = 3 * time.Second
	reconnectPollInterval = 100 * time.Millisecond
)

// reconnects spreads the streams of a failed member's clients over time. Each needs a new
// connection, and their handshakes must not delay keepalives.
type reconnects struct {
	isKeepaliveOverdue atomic.Bool

	mu       sync.Mutex
	resumeAt time.Time
}

// postpone begins a random delay, unless one is running.
func (r *reconnects) postpone() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := time.Now(); now.After(r.resumeAt) {
		r.resumeAt = now.Add(rand.N(maxReconnectDelay))
	}
}

// wait returns when a stream may connect again, when it is urgent, or when ctx ends.
func (r *reconnects) wait(ctx context.Context, isUrgent func() bool) {
	r.mu.Lock()
	resumeAt := r.resumeAt
	r.mu.Unlock()
	for (time.Now().Before(resumeAt) || r.isKeepaliveOverdue.Load()) && !isUrgent() && ctx.Err() == nil {
		sleep(ctx, reconnectPollInterval, nil)
	}
}
