package quorate

import (
	"context"
	"errors"
	"time"
)

// servedRelease is a member's response during startup.
type servedRelease struct {
	release
	endpoint *endpoint
}

// start applies the first release, which can come from the cluster or the cache. It tries whichever
// has the newer release first, and falls back to the other if that fails.
func (f *subscriber) start(ctx context.Context, cached *release) error {
	ctx, cancel := bind(ctx, f.client.lifetime)
	defer cancel()
	read := f.client.transport.hedge(ctx, f.target(""), f.quorumWait())
	defer read.stop()

	// Without a quorum, this read times out, leaving served either stale or nil.
	served, readErr := readNewest(ctx, read, f.quorumWait())
	if readErr != nil && !errors.Is(readErr, ErrUnavailable) {
		return readErr
	}
	if served != nil {
		f.finishRead(read, served)
	}

	switch {
	case cached == nil:
		return f.useMember(ctx, read, served)
	case served == nil || served.isStale && served.Revision < cached.Revision:
		cacheErr := f.useCache(*cached, readErr)
		if cacheErr == nil {
			f.newest.Store(cached)
			return nil
		}
		return joinIfBothFailed(f.useMember(ctx, read, served), cacheErr)
	default:
		rejection := f.useMember(ctx, read, served)
		if rejection == nil {
			return nil
		}
		// A bad release must not keep the service from restarting.
		return joinIfBothFailed(rejection, f.useCache(*cached, rejection))
	}
}

// quorumWait returns how long startup waits for an up-to-date release before settling for an older
// one.
func (f *subscriber) quorumWait() time.Duration { return min(briefWait, f.client.options.timeout/2) }

// useMember applies the release that a member served. If served is nil, it first waits for any
// response, for as long as the client's timeout still allows.
func (f *subscriber) useMember(ctx context.Context, read *hedgedRead, served *servedRelease) (err error) {
	if served == nil {
		ctx, cancel := context.WithTimeoutCause(ctx, f.client.options.timeout-f.quorumWait(), ErrUnavailable)
		defer cancel()
		if served, err = readNext(ctx, read); err != nil {
			return err
		}
		f.finishRead(read, served)
	}
	f.replaceNewest(served.release)
	return f.takeNewest(ctx)
}

func (f *subscriber) useCache(cached release, reason error) error {
	err := f.startFromCache(cached)
	if err == nil {
		f.client.observer.logger.Warn("quorate: starting with the cached release", "file", f.cacheFile, "reason", reason)
	}
	return err
}

// finishRead stops hedging and routes later requests to the member that answered.
func (f *subscriber) finishRead(read *hedgedRead, served *servedRelease) {
	read.stop()
	f.client.transport.prefer(served.endpoint)
}

// readNewest returns the first response that isn't stale. On timeout, it returns ErrUnavailable
// along with the stale response that has the highest revision, if there was one.
func readNewest(ctx context.Context, read *hedgedRead, timeout time.Duration) (*servedRelease, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, ErrUnavailable)
	defer cancel()
	var newest *servedRelease
	for {
		next, err := readNext(ctx, read)
		if err != nil {
			return newest, err
		}
		if !next.isStale {
			return next, nil
		}
		if newest == nil || next.Revision > newest.Revision {
			newest = next
		}
	}
}

func readNext(ctx context.Context, read *hedgedRead) (*servedRelease, error) {
	response, endpoint, err := read.next(ctx)
	if err != nil {
		return nil, err
	}
	next := release{isStale: response.Header.Get("Quorate-Stale") != ""}
	if err := decodeJSON(response.Body, &next); err != nil {
		return nil, err
	}
	return &servedRelease{next, endpoint}, nil
}

// joinIfBothFailed returns nil if either source succeeded, and both errors otherwise.
func joinIfBothFailed(memberErr, cacheErr error) error {
	if memberErr == nil || cacheErr == nil {
		return nil
	}
	return errors.Join(memberErr, cacheErr)
}
