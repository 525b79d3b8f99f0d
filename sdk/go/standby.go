package quorate

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	// A session with a longer delay has time for a handshake.
	maxStandbyHedgeDelay = 2 * time.Second
	// Twice this time ends before the pool closes an idle connection.
	minStandbyInterval = 20 * time.Second
)

// refreshStandby keeps an idle connection to the next endpoints. A hedge, and a keepalive after a
// failover, then need no handshake.
func (t *transport) refreshStandby(ctx context.Context) {
	due := t.standbyDue.Load()
	next := time.Now().Add(minStandbyInterval + rand.N(minStandbyInterval))
	if due != nil && time.Now().Before(*due) || !t.standbyDue.CompareAndSwap(due, &next) {
		return
	}
	for offset := 1; offset < min(len(t.endpoints.urls), maxOpenKeepalives); offset++ {
		go t.probe(ctx, t.endpoints.afterCurrent(offset).url+"/version")
	}
}
