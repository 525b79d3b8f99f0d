package quorate

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// newTestSessionDir avoids [testing.T.TempDir], whose paths can be too long.
func newTestSessionDir(t *testing.T) *sessionDir {
	parent, err := os.MkdirTemp("/tmp", "quorate")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(parent) })
	d, err := newSessionDir(filepath.Join(parent, "sessions"), slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func listenForTest(t *testing.T, d *sessionDir) (name string, origin socketOrigin, descriptor int) {
	socket, err := d.listen("1f", "shop")
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Base(socket.path), socket.origin, socket.descriptor
}

func TestSocketStaysAliveThroughGarbageCollectionAndFullBacklog(t *testing.T) {
	d := newTestSessionDir(t)
	name, origin, descriptor := listenForTest(t, d)
	defer closeSocket(descriptor)
	for probe := range 5 {
		runtime.GC()
		if _, isDead := d.deadSession(name, origin); isDead {
			t.Fatalf("probe %d takes a listening socket for dead", probe)
		}
	}
}

func TestClosedSocketOnlyProvesDeathToSameBootAndScope(t *testing.T) {
	d := newTestSessionDir(t)
	name, origin, descriptor := listenForTest(t, d)
	closeSocket(descriptor)
	if id, isDead := d.deadSession(name, origin); !isDead || id != "1f" {
		t.Errorf("got %q, %v for a closed socket", id, isDead)
	}
	for _, other := range []socketOrigin{{"another-boot", origin.scope}, {origin.bootID, "billing"}} {
		if _, isDead := d.deadSession(name, other); isDead {
			t.Errorf("%+v takes the socket as proof", other)
		}
	}
}

func TestSessionDirLengthIsLimited(t *testing.T) {
	prefix := newTestSessionDir(t).path
	longest := prefix + strings.Repeat("d", maxSessionDirBytes-len(prefix))
	newResolvingClient(t, nil, WithSessionDir(longest))
	if _, err := New(WithSessionDir(longest + "d")); !errors.Is(err, ErrInvalid) {
		t.Errorf("got %v for a path that is too long", err)
	}
}

func TestSessionDirThatCannotProveDeathIsIgnored(t *testing.T) {
	member := newFakeMember(t, "127.0.0.1:0")
	member.Start()
	for reason, sabotage := range map[string]func(*sessionDir){
		"boot ID":             func(d *sessionDir) { d.bootIDFile = d.pathOf("missing") },
		"refuses connections": func(d *sessionDir) { d.refuses = func(string) bool { return true } },
	} {
		d := newTestSessionDir(t)
		sibling, err := d.listen("1f", "")
		if err != nil {
			t.Fatal(err)
		}
		defer sibling.remove()
		sabotage(d)
		var log strings.Builder
		q := newResolvingClient(t, nil, WithEndpoints(member.URL))
		q.sessionDir, q.observer.logger = d, slog.New(slog.NewTextHandler(&log, nil))
		for range 2 {
			s := q.newSession()
			if err := await(s.ctx, s.opened); err != nil && err != errDeadlineMissed {
				t.Errorf("%s: the session failed to open: %v", reason, err)
			}
			s.end(errUnused)
			if names, _ := filepath.Glob(d.pathOf("*")); !slices.Equal(names, []string{sibling.path}) {
				t.Errorf("%s: the directory contains %v", reason, names)
			}
			<-s.closed
		}
		if text := log.String(); strings.Count(text, "ignoring the session directory") != 1 || !strings.Contains(text, reason) {
			t.Errorf("%s: got the log %s", reason, text)
		}
	}
}

func TestSessionDirWatchEndsWhenClientIsClosedOrDropped(t *testing.T) {
	path := newTestSessionDir(t).path
	// A synctest bubble fails if any of its goroutines never exits.
	synctest.Test(t, func(t *testing.T) {
		q := newResolvingClient(t, nil, WithSessionDir(path))
		time.Sleep(3 * watchInterval)
		q.Close()
	})
	synctest.Test(t, func(t *testing.T) {
		if _, err := New(WithSessionDir(path)); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			runtime.GC()
			time.Sleep(watchInterval)
		}
	})
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an idle client created the directory: %v", err)
	}
}
