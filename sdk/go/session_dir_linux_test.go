package quorate

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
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
	longest := "/" + strings.Repeat("d", maxSessionDirBytes-1)
	if _, err := New(WithSessionDir(longest)); err != nil {
		t.Errorf("the longest path is rejected: %v", err)
	}
	if _, err := New(WithSessionDir(longest + "d")); !errors.Is(err, ErrInvalid) {
		t.Errorf("got %v for a path that is too long", err)
	}
}
