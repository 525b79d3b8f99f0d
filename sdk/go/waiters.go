package quorate

import (
	"sync"
	"sync/atomic"
)

// waiters counts the acquisitions that may have a queued claim. That includes one whose request is
// still in flight, since a member can queue a claim before we hear about it.
type waiters struct {
	activity
	displaced atomic.Int64 // how many of them have lost a place in a queue
}

// enter counts an acquisition until it calls leave. It must call noteDisplaced, from the same
// goroutine, whenever it loses a queued claim.
func (w *waiters) enter() (noteDisplaced, leave func()) {
	w.begin()
	isDisplaced := false
	noteDisplaced = sync.OnceFunc(func() {
		isDisplaced = true
		w.displaced.Add(1)
	})
	return noteDisplaced, func() {
		if isDisplaced {
			w.displaced.Add(-1)
		}
		w.end()
	}
}
