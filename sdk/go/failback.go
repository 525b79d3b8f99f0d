package quorate

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"
)

const failbackInterval = 10 * time.Second

// failBack periodically checks the hosts listed before the current one, and switches back to the
// first endpoint that is ready. It runs until ctx is done.
func (t *transport) failBack(ctx context.Context) {
	isReady := func(candidate *endpoint) bool {
		isReady := probe(ctx, candidate)
		if !isReady {
			t.endpoints.lookUp(candidate.host)
		}
		return isReady
	}
	for ctx.Err() == nil {
		sleep(ctx, failbackInterval, nil)
		from := t.endpoints.current()
		earlier := t.endpoints.before(from.host)
		index := slices.IndexFunc(earlier, isReady)
		if index >= 0 && t.endpoints.returnTo(from.selection, earlier[index]) {
			t.observer.logger.Warn("quorate: failing back to a preferred endpoint", "to", t.endpoints.describe(earlier[index]))
		}
	}
}

// probe reports whether an unauthenticated GET of /readyz returns 200.
func probe(ctx context.Context, target *endpoint) bool {
	ctx, cancel := context.WithTimeout(ctx, firstAttemptTimeout)
	defer cancel()
	probe, err := http.NewRequestWithContext(withAttempt(ctx), "GET", target.host.url+"/readyz", nil)
	if err != nil {
		return false
	}
	response, err := target.requests.Do(probe)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body) // drain so the connection can be reused
	return err == nil && response.StatusCode == http.StatusOK
}
