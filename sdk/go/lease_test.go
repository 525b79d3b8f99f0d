package quorate

import (
	"testing"
	"time"
)

func TestDeadlineIsBeforeBothTheTTLAndTheGrace(t *testing.T) {
	start := time.Now()
	for _, test := range []struct {
		heartbeat  time.Duration
		isDetached bool
		want       time.Duration
	}{
		{heartbeat: -time.Second, want: 5 * time.Second},
		{heartbeat: 3 * time.Second, want: 8 * time.Second},
		{heartbeat: 19 * time.Second, want: 20 * time.Second},
		{isDetached: true, want: 20 * time.Second},
	} {
		l := newLease(30*time.Second, 6*time.Second, start)
		l.lastHeartbeat = start.Add(test.heartbeat)
		l.isDetached = test.isDetached
		if got := l.deadline().Sub(start); got != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestLineAfterAPauseCountsOnlyAfterAKeepalive(t *testing.T) {
	start := time.Now()
	l := newLease(time.Minute, 6*time.Second, start)
	resumed := start.Add(4 * time.Second)
	l.noteLine(resumed)
	l.noteLine(resumed)
	if got := l.deadline().Sub(start); got != 5*time.Second {
		t.Errorf("after buffered lines, the deadline is at %v", got)
	}
	l.lastKeepalive = resumed
	l.noteLine(resumed.Add(time.Second))
	if got := l.deadline().Sub(start); got != 10*time.Second {
		t.Errorf("after a new line, the deadline is at %v", got)
	}
}
