// Package quoratetest starts a real, disposable member for your application's tests.
//
//	member := quoratetest.Start(t)
//	q := member.Client()
//	startService(q)
//	member.FireTick(q, "invoices")
//
// It runs the binary named by QUORATE_PROGRAM, or else looks for quorate in PATH.
package quoratetest

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	quorate "quorate/sdk/go"
)

// timeout is generous so that a slow machine or a breakpoint doesn't fail a test.
const timeout = 2 * time.Minute

// Member is a running member that starts out with no data. Its methods fail the test if they
// encounter an error.
type Member struct {
	URL string // a free port on the loopback interface

	t        testing.TB
	inOutage atomic.Bool
	mu       sync.Mutex // held from a command to its reply
	commands io.WriteCloser
	replies  *bufio.Reader
	stderr   io.Reader
}

// Start starts a member. It stops and deletes its data when the test ends or the process exits.
func Start(t testing.TB) *Member {
	t.Helper()
	m := &Member{t: t}
	program := cmp.Or(os.Getenv("QUORATE_PROGRAM"), "quorate")
	process := exec.Command(program, "test-member")
	var err error
	m.commands, err = process.StdinPipe()
	m.check(err)
	m.stderr, err = process.StderrPipe()
	m.check(err)
	replies, err := process.StdoutPipe()
	m.check(err)
	m.replies = bufio.NewReader(replies)
	if err := process.Start(); err != nil {
		t.Fatalf("quoratetest: failed to run %s: %v. Get the quorate binary from the release files "+
			"(see the install guide, docs/install.md), then add it to PATH or set QUORATE_PROGRAM "+
			"to its location", program, err)
	}
	t.Cleanup(func() {
		_ = m.commands.Close() // tells the member to stop
		_ = process.Wait()
	})
	m.URL = m.readReply()
	return m
}

// Client returns a new client, which is closed when the test ends. It ignores the QUORATE_*
// environment variables, and its TTL and timeout default to two minutes.
func (m *Member) Client(options ...quorate.Option) *quorate.Client {
	m.t.Helper()
	client, err := quorate.New(append([]quorate.Option{
		quorate.WithEndpoints(m.URL),
		quorate.WithEndpointsInOrder(false),
		quorate.WithNamespace(""),
		quorate.WithToken(nil),
		quorate.WithCAFile(""),
		quorate.WithSessionDir(""),
		quorate.WithTTL(timeout),
		quorate.WithTimeout(timeout),
	}, options...)...)
	m.check(err)
	m.t.Cleanup(client.Close)
	return client
}

// LoseLock takes a lock in the client's namespace away from its holder, whose context is canceled
// shortly afterward. It fails the test if the lock isn't held.
func (m *Member) LoseLock(client *quorate.Client, name string) {
	m.t.Helper()
	m.checkReachable()
	path := "locks/" + url.PathEscape(name)
	var lock struct{ Holder *quorate.Holder }
	m.check(m.request(client, "GET", path).Decode(&lock))
	if lock.Holder == nil {
		m.t.Fatalf("quoratetest: lock %q is not held in this namespace", name)
	}
	m.request(client, "DELETE", path+"/claims/"+lock.Holder.ID+"?force=true")
}

// LoseLeadership deposes the leader of an election in the client's namespace. It fails the test if
// there's no leader.
func (m *Member) LoseLeadership(client *quorate.Client, name string) {
	m.t.Helper()
	m.checkReachable()
	path := "elections/" + url.PathEscape(name)
	var election struct{ Leader *quorate.Holder }
	m.check(m.request(client, "GET", path).Decode(&election))
	if election.Leader == nil {
		m.t.Fatalf("quoratetest: election %q has no leader in this namespace", name)
	}
	m.request(client, "DELETE", path+"/candidates/"+election.Leader.ID)
}

// FireTick fires a schedule in the client's namespace, without waiting for the handler to run. It
// fails the test if the schedule doesn't exist.
func (m *Member) FireTick(client *quorate.Client, name string) {
	m.t.Helper()
	m.FireTickAt(client, name, time.Now())
}

// FireTickAt is like [Member.FireTick], but tells the handler that the tick was due at the given
// time. The tick is still delivered immediately.
func (m *Member) FireTickAt(client *quorate.Client, name string, due time.Time) {
	m.t.Helper()
	m.checkReachable()
	_, err := client.Request(m.context(), "GET", "schedules/"+url.PathEscape(name), nil, nil)
	var problem *quorate.Problem
	if errors.As(err, &problem) && problem.Status == http.StatusNotFound {
		m.t.Fatalf("quoratetest: schedule %q does not exist in this namespace", name)
	}
	m.check(err)
	tick := due.UTC().Truncate(time.Second).Format("2006-01-02T15:04:05.000Z")
	_, err = client.Queue(name).Send(m.context(), []byte(tick))
	m.check(err)
}

// StartOutage cuts every client off from the member until you call [Member.EndOutage] or the test
// ends. In the meantime, the methods that take a client fail the test.
func (m *Member) StartOutage() {
	m.t.Helper()
	m.send("start-outage")
	m.inOutage.Store(true)
	// Cleanups run in reverse order, so the clients will be able to delete their sessions.
	m.t.Cleanup(m.EndOutage)
}

// EndOutage lets clients reach the member again, at the same URL and with the same data.
func (m *Member) EndOutage() {
	m.t.Helper()
	m.send("end-outage")
	m.inOutage.Store(false)
}

func (m *Member) checkReachable() {
	m.t.Helper()
	if m.inOutage.Load() {
		m.t.Fatalf("quoratetest: can't reach the member during an outage; call EndOutage first")
	}
}

func (m *Member) request(client *quorate.Client, method, path string) *quorate.Response {
	m.t.Helper()
	response, err := client.Request(m.context(), method, path, nil, nil)
	m.check(err)
	return response
}

// context returns a context that still works in cleanup functions, unlike the test's own.
func (m *Member) context() context.Context {
	return context.WithoutCancel(m.t.Context())
}

func (m *Member) send(command string) {
	m.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	_, _ = fmt.Fprintln(m.commands, command) // if the member has exited, readReply reports why
	m.readReply()
}

func (m *Member) readReply() string {
	m.t.Helper()
	reply, err := m.replies.ReadString('\n')
	if err != nil {
		reason, _ := io.ReadAll(m.stderr)
		m.t.Fatalf("quoratetest: the test member exited: %s", bytes.TrimSpace(reason))
	}
	return strings.TrimSpace(reply)
}

func (m *Member) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatalf("quoratetest: %v", err)
	}
}
