package quorate

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// maxSessionDirBytes leaves room for a file name in a socket's address, which holds 107 bytes.
	maxSessionDirBytes = 70
	scanInterval       = 500 * time.Millisecond
	bootIDFile         = "/proc/sys/kernel/random/boot_id"
)

var errNoProof = errors.New("the directory can't prove that a process has died")

// socketName matches ID.TAG, where ID is a session's ID.
var socketName = regexp.MustCompile(`^[0-9a-f]+\.[0-9a-f]{16}$`)

// sessionDir is a directory with a listening socket for each session of a service's processes.
//
// The kernel closes a socket when its process dies, which lets another process prove the death and
// close the session. Anything short of proof must leave the session alone.
type sessionDir struct {
	path       string
	bootIDFile string
	refuses    func(path string) bool // whether a socket refuses connections
	isIgnored  atomic.Bool            // set once we know that the directory can't prove a death

	scanning permits               // one scan at a time; also guards skipped
	skipped  map[string]skipReason // keyed by socket name
}

// skipReason says why a scan left a socket alone.
type skipReason uint8

const (
	foreign   skipReason = iota + 1 // its tag didn't match, although it might for a later session
	forbidden                       // we may not delete its session
)

// sessionSocket shows other processes that a session's owner is alive.
type sessionSocket struct {
	origin socketOrigin
	path   string
	// We use a bare descriptor because the garbage collector closes a [net.Listener] or [os.File],
	// which would make a live holder look dead.
	descriptor int
}

// socketOrigin holds what two sessions must have in common for one to judge the other's socket.
type socketOrigin struct {
	bootID string // rules out other hosts on shared storage
	scope  string // rules out other clusters and namespaces
}

// fileID tells a socket file from a copy or an overlay, which would refuse connections even while
// the original is listening.
type fileID struct{ device, inode uint64 }

func (o socketOrigin) tag(file fileID) string {
	digest := sha256.Sum256(fmt.Appendf(nil, "%s %d %d %s", o.bootID, file.device, file.inode, o.scope))
	return fmt.Sprintf("%x", digest[:8])
}

// newSessionDir returns nil if the client won't be using a session directory.
func newSessionDir(path string, logger *slog.Logger) (*sessionDir, error) {
	if path == "" {
		return nil, nil
	}
	if !canProveDeath {
		logger.Warn("quorate: ignoring the session directory, which only works on Linux", "directory", path)
		return nil, nil
	}
	absolute, err := filepath.Abs(path)
	if err != nil {
		return nil, invalid("session directory %q: %v", path, err)
	}
	if len(absolute) > maxSessionDirBytes {
		return nil, invalid("session directory %q is longer than %d bytes; use a shorter path", absolute, maxSessionDirBytes)
	}
	return &sessionDir{
		path:       absolute,
		bootIDFile: bootIDFile,
		refuses:    refusesConnections,
		scanning:   make(permits, 1),
		skipped:    map[string]skipReason{},
	}, nil
}

func (d *sessionDir) pathOf(name string) string { return filepath.Join(d.path, name) }

// listen creates a session's socket. The socket only gets its final name once it's listening, since
// it refuses connections until then.
func (d *sessionDir) listen(id, scope string) (*sessionSocket, error) {
	bootID, err := os.ReadFile(d.bootIDFile)
	if bootID = bytes.TrimSpace(bootID); err != nil || len(bootID) == 0 {
		return nil, fmt.Errorf("%w: failed to read the boot ID from %s: %v", errNoProof, d.bootIDFile, cmp.Or(err, io.EOF))
	}
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return nil, err
	}
	socket := &sessionSocket{
		origin: socketOrigin{string(bootID), scope},
		path:   d.pathOf(id + ".new"),
	}
	if socket.descriptor, err = listenAt(socket.path); err != nil {
		return nil, err
	}
	if d.refuses(socket.path) {
		socket.remove()
		return nil, fmt.Errorf("%w: its file system refuses connections to a live socket", errNoProof)
	}
	file, err := identifySocket(socket.path)
	final := d.pathOf(id + "." + socket.origin.tag(file))
	if err == nil {
		err = os.Rename(socket.path, final)
	}
	if err != nil {
		socket.remove()
		return nil, err
	}
	socket.path = final
	return socket, nil
}

// remove unlinks the socket before closing it, so that nobody finds it refusing connections.
func (s *sessionSocket) remove() {
	_ = os.Remove(s.path) // a later scan removes anything that we leave behind
	closeSocket(s.descriptor)
}

// list returns the sorted names that look like a session's socket, and forgets any skipped sockets
// that are gone. The caller must hold the scanning permit.
func (d *sessionDir) list() (names []string, err error) {
	entries, err := os.ReadDir(d.path)
	for _, entry := range entries {
		if socketName.MatchString(entry.Name()) {
			names = append(names, entry.Name())
		}
	}
	if err == nil {
		maps.DeleteFunc(d.skipped, func(name string, _ skipReason) bool {
			_, exists := slices.BinarySearch(names, name)
			return !exists
		})
	}
	return names, err
}

// deadSession returns the ID of the session that a listed file belongs to, if the file proves that
// the session's process has died. It remembers a socket whose tag doesn't match.
func (d *sessionDir) deadSession(name string, origin socketOrigin) (id string, isDead bool) {
	id, tag, _ := strings.Cut(name, ".")
	file, err := identifySocket(d.pathOf(name))
	if err != nil {
		return "", false
	}
	if origin.tag(file) != tag {
		d.skipped[name] = foreign
		return "", false
	}
	return id, d.refuses(d.pathOf(name))
}

// scan closes the sessions of dead processes. Any failures are left to the next scan.
func (d *sessionDir) scan(ctx context.Context, c *Client, origin socketOrigin) {
	if d.isIgnored.Load() || d.scanning.acquire(ctx) != nil {
		return
	}
	defer d.scanning.release()
	names, err := d.list()
	if err != nil {
		c.observer.logger.Debug("quorate: failed to scan the session directory", "error", err)
	}
	for _, name := range names {
		if d.skipped[name] == forbidden {
			continue
		}
		if id, isDead := d.deadSession(name, origin); isDead {
			d.closeSession(ctx, c, id, name)
		}
	}
}

func (d *sessionDir) closeSession(ctx context.Context, c *Client, id, name string) {
	logger := c.observer.logger.With("session", id)
	err := c.call(ctx, sessionRequest("DELETE", id, lostQuery, nil).unpaced(), nil)
	switch problem := problemIn(err); {
	case err == nil:
		logger.Info("quorate: closed the session of a dead process")
		fallthrough
	case isAbsent(problem):
		_ = os.Remove(d.pathOf(name)) // another process may have been faster
	case problem.Status == http.StatusForbidden:
		d.skipped[name] = forbidden
		logger.Warn("quorate: not allowed to close the session of a dead process; "+
			"processes that share a session directory need the same identity", "directory", d.path, "error", err)
	default:
		logger.Debug("quorate: failed to close the session of a dead process", "error", err)
	}
}

// joinSessionDir creates the session's socket, if the client has a usable session directory.
func (s *session) joinSessionDir() (err error) {
	d := s.client.sessionDir
	if d == nil || d.isIgnored.Load() {
		return nil
	}
	switch s.socket, err = d.listen(s.id, s.scope); {
	case errors.Is(err, errNoProof):
		if !d.isIgnored.Swap(true) {
			s.client.observer.logger.Warn("quorate: ignoring the session directory; "+
				"a dead process will keep its locks until its session expires", "directory", d.path, "reason", err)
		}
	case err != nil:
		return fmt.Errorf("quorate: failed to create a socket in the session directory %s: %w", d.path, err)
	}
	return nil
}

// scanForDeadProcesses scans the session directory until the session ends: once at the start, and
// then whenever a dead process could be holding up a caller. It closes scanned after the first
// scan.
func (s *session) scanForDeadProcesses(scanned chan<- struct{}) {
	scan := func() { s.client.sessionDir.scan(s.ctx, s.client, s.socket.origin) }
	scan()
	close(scanned)
	for await(s.ctx, s.scanWanted) == nil {
		scan()
		sleep(s.ctx, scanInterval, nil)
		if s.hasClaim(isQueued) {
			notify(s.scanWanted)
		}
	}
}
