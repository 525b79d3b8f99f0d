package quorate_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	quorate "quorate/sdk/go"
)

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestWriteIsSentOnceThroughCustomTransport(t *testing.T) {
	attempts := 0
	q := must(quorate.New(quorate.WithTransport(roundTripFunc(func(r *http.Request) (*http.Response, error) {
		attempts++
		if r.Body == nil || r.Body == http.NoBody || r.GetBody != nil {
			t.Error("HTTP/2 could replay this request")
		}
		return nil, io.ErrUnexpectedEOF
	}))))
	defer q.Close()
	wantError(t, q.KV().Delete(t.Context(), "x"), quorate.ErrOutcomeUnknown)
	if attempts != 1 {
		t.Errorf("got %d attempts", attempts)
	}
}

func TestUnsupportedIdempotencyKeyDoesNotTriggerReplay(t *testing.T) {
	var writes atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Revision", "1")
		if r.Method == "POST" {
			writes.Add(1)
			panic(http.ErrAbortHandler)
		}
	}))
	defer server.Close()
	q := must(quorate.New(quorate.WithEndpoints(server.URL)))
	defer q.Close()
	must(q.Request(t.Context(), "GET", "me", nil, nil)) // net/http only replays on a reused connection
	_, err := q.Request(t.Context(), "POST", "/v3/kv/put", "{}", http.Header{"Idempotency-Key": {"a"}})
	if !errors.Is(err, quorate.ErrOutcomeUnknown) || writes.Load() != 1 {
		t.Errorf("got the error %v after %d writes", err, writes.Load())
	}
}
