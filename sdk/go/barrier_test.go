package quorate

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// closedBarrier serves a barrier that never opens. It freezes during the first long poll.
type closedBarrier struct{ hasFrozen bool }

func (b *closedBarrier) RoundTrip(r *http.Request) (*http.Response, error) {
	wait, _ := time.ParseDuration(r.URL.Query().Get("wait"))
	if wait > 0 && !b.hasFrozen {
		b.hasFrozen, wait = true, time.Hour
	}
	if sleep(r.Context(), wait, nil); r.Context().Err() != nil {
		return nil, r.Context().Err()
	}
	body := io.NopCloser(strings.NewReader(`{"code": "wait-timeout", "create_revision": 1}`))
	return &http.Response{StatusCode: http.StatusConflict, Header: http.Header{"Content-Type": {problemType}}, Body: body}, nil
}

func TestRetriedBarrierPollOnlyWaitsForRemainingTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newResolvingClient(t, nil, WithEndpoints("127.0.0.1:1"), WithTransport(&closedBarrier{}))
		if err := q.Barrier("x").Wait(t.Context(), Wait(3*time.Second)); !errors.Is(err, ErrTimeout) {
			t.Errorf("got the error %v", err)
		}
	})
}
