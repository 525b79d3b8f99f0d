package quorate

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"
)

const failbackInterval = 10 * time.Second

// failBack returns to the first ready endpoint before the current one, until ctx ends.
func (t *transport) failBack(ctx context.Context) {
	isReady := func(url string) bool { return t.probe(ctx, url+"/readyz") }
	for ctx.Err() == nil {
		sleep(ctx, failbackInterval, nil)
		from := t.endpoints.current.Load()
		index := slices.IndexFunc(t.endpoints.urls[:from.index], isReady)
		if index >= 0 && t.endpoints.returnTo(index, from) {
			t.observer.logger.Warn("quorate: failback", "to", t.endpoints.urls[index])
		}
	}
}

// probe sends a GET without a token, and reports whether it got a 200.
func (t *transport) probe(ctx context.Context, url string) bool {
	ctx, cancel := context.WithTimeout(ctx, firstAttemptTimeout)
	defer cancel()
	probe, err := http.NewRequestWithContext(ctx, "GET", url, nil)
	if err != nil {
		return false
	}
	response, err := t.http.Do(probe)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body) // The next request can then use the connection.
	return err == nil && response.StatusCode == http.StatusOK
}
