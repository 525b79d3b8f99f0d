package quorate

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

var errSick = errors.New("sick")

func TestLeaderToleranceIsSpentByFailuresAndBarelyRestoredByPasses(t *testing.T) {
	for name, row := range map[string]struct {
		passes func(call int) bool
		want   time.Duration // 0 if the leader stays healthy
	}{
		"always failing":      {func(int) bool { return false }, 10 * time.Second},
		"passing one in four": {func(call int) bool { return call%4 == 3 }, 13300 * time.Millisecond},
		"failing one in 20":   {func(call int) bool { return call%20 != 0 }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			term, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			began := time.Now()
			health := leaderHealth{calling: make(permits, 1), check: func(context.Context) error {
				if row.passes(int(time.Since(began) / healthInterval)) {
					return nil
				}
				return errSick
			}}
			var got time.Duration
			if errors.Is(health.awaitFailure(term), errSick) {
				got = time.Since(began)
			}
			if got != row.want {
				t.Errorf("%s: deposed after %v, want %v", name, got, row.want)
			}
		})
	}
}

func TestHungCallIsNotOverlappedInNextTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := make(chan struct{}, 100)
		health := leaderHealth{calling: make(permits, 1), check: func(context.Context) error {
			calls <- struct{}{}
			<-t.Context().Done()
			return nil
		}}
		first, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := health.awaitFailure(first); err != nil {
			t.Errorf("a short term fails with %v", err)
		}
		if health.awaitFailure(t.Context()) == nil || len(calls) != 1 {
			t.Errorf("the next term made %d calls in all, or didn't fail", len(calls))
		}
	})
}

func TestCandidateWaitsForCallThatOutlastedItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		health := leaderHealth{calling: make(permits, 1), check: func(context.Context) error {
			time.Sleep(time.Minute)
			return nil
		}}
		began := time.Now()
		term, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := health.awaitFailure(term); err != nil {
			t.Errorf("a short term fails with %v", err)
		}
		health.awaitIdle(t.Context())
		if waited := time.Since(began); waited != time.Minute {
			t.Errorf("campaigned again after %v, but the call took a minute", waited)
		}
	})
}
