package quorate

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/url"
	"strings"
	"sync/atomic"
)

var errMoved = errors.New("the client has moved to another endpoint")

// endpoints selects the member for all requests.
type endpoints struct {
	urls    []string
	current atomic.Pointer[route]
}

// A route is the use of one endpoint, until a failover or a failback.
type route struct {
	index int
	url   string
	ctx   context.Context // ends long polls, when the endpoint fails
	end   context.CancelCauseFunc

	streams    context.Context // ends with ctx, and at a failback
	endStreams context.CancelCauseFunc
}

func parseEndpoints(o clientOptions) (*endpoints, error) {
	defaultScheme := "http://"
	// A transport that wraps another one hides its TLS settings.
	if o.hasTLSSetting() || o.roundTripper != nil {
		defaultScheme = "https://"
	}
	e := &endpoints{}
	for text := range strings.SplitSeq(strings.Join(o.endpoints, ","), ",") {
		text = strings.TrimSpace(text)
		if !strings.Contains(text, "://") {
			text = defaultScheme + text
		}
		parsed, err := url.Parse(text)
		if err != nil || parsed.Host == "" || parsed.Scheme != "http" && parsed.Scheme != "https" {
			return nil, invalid("the endpoint %q is not like http://host:2379", text)
		}
		if parsed.Scheme == "http" && o.hasTLSSetting() {
			return nil, invalid("the endpoint %q is clear text: use https://, or remove the TLS settings", text)
		}
		e.urls = append(e.urls, strings.TrimRight(text, "/"))
	}
	first := 0
	if !o.endpointsInOrder {
		first = rand.N(len(e.urls))
	}
	e.current.Store(e.newRoute(first))
	return e, nil
}

// leave moves to the next endpoint. It returns false if another request has done so.
func (e *endpoints) leave(failed *route) bool {
	defer failed.end(errMoved)
	return e.current.CompareAndSwap(failed, e.newRoute((failed.index+1)%len(e.urls)))
}

// returnTo moves to an earlier endpoint. It returns false if a failover has come first.
func (e *endpoints) returnTo(index int, from *route) bool {
	defer from.endStreams(errMoved)
	return e.current.CompareAndSwap(from, e.newRoute(index))
}

func (e *endpoints) newRoute(index int) *route {
	ctx, end := context.WithCancelCause(context.Background())
	streams, endStreams := context.WithCancelCause(ctx)
	return &route{index: index, url: e.urls[index], ctx: ctx, end: end, streams: streams, endStreams: endStreams}
}
