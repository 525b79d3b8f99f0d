package quorate

import (
	"context"
	"slices"
	"time"
	"weak"
)

const watchInterval = time.Second

// watchSessionDir looks for dead processes until ctx is done, so that their locks are freed even if
// this client has no work. It also stops if the application drops the client without closing it.
func watchSessionDir(ctx context.Context, client weak.Pointer[Client], report func(error)) {
	for isWatching := true; isWatching && ctx.Err() == nil; sleep(ctx, watchInterval, nil) {
		retry(ctx, report, func() error {
			c := client.Value()
			if isWatching = c != nil && !c.sessionDir.isIgnored.Load(); isWatching && c.sessionDir.needsScan(ctx) {
				return c.requestScan()
			}
			return nil
		})
	}
}

// needsScan reports whether a socket looks dead, and no scan has decided to leave it. It doesn't
// check tags, since that takes a session's scope.
func (d *sessionDir) needsScan(ctx context.Context) bool {
	if d.scanning.acquire(ctx) != nil {
		return false
	}
	defer d.scanning.release()
	names, _ := d.list() // the directory may not exist yet
	return slices.ContainsFunc(names, func(name string) bool {
		if _, isSkipped := d.skipped[name]; isSkipped {
			return false
		}
		_, err := identifySocket(d.pathOf(name))
		return err == nil && d.refuses(d.pathOf(name))
	})
}

// requestScan makes the shared session scan the directory, opening the session if necessary.
func (c *Client) requestScan() error {
	s := c.useSession()
	defer s.endUse()
	if s.isOpened() {
		notify(s.scanWanted)
		return nil
	}
	return await(s.ctx, s.opened) // opening includes a scan
}
