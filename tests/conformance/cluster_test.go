// Package conformance checks Quorate with etcd's and Kubernetes' own test libraries. Run it with
// `make conformance`. The tests share one harness, so they can't run in parallel.
package conformance

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/grpclog"
)

// waitTimeout is how long we wait for something that should happen soon. It's generous because the
// members may be debug builds on a busy machine.
const waitTimeout = time.Minute

func init() {
	// gRPC would log every failed attempt to reach a member that we've killed.
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, os.Stderr))
}

type member struct {
	name string
	url  string
	// This client only talks to this member, and its requests aren't recorded.
	client *clientv3.Client
}

// createCluster defines an empty cluster without starting it, and removes it when the test ends.
// The options are for `harness create`, and the flags are for the members.
func createCluster(t *testing.T, options []string, flags ...string) []*member {
	program, work := os.Getenv("PROGRAM"), os.Getenv("HARNESS_WORK")
	require.NotContains(t, []string{program, work, os.Getenv("OUTPUT")}, "",
		"run these tests with `make conformance`")
	require.NoError(t, os.RemoveAll(outputDirectory(t)))

	arguments := append(append([]string{"create"}, options...), program)
	var members []*member
	for i, url := range strings.Split(harness(t, append(arguments, flags...)...), ",") {
		client, err := clientv3.New(clientConfig(url))
		require.NoError(t, err)
		members = append(members, &member{fmt.Sprintf("n%d", i+1), url, client})
	}
	t.Cleanup(func() {
		harness(t, "kill")
		for _, m := range members {
			m.client.Close()
			log := filepath.Join(work, m.name+".log")
			if text, err := os.ReadFile(log); err == nil && t.Failed() {
				saved := filepath.Join(createOutputDirectory(t), m.name+".log")
				require.NoError(t, os.WriteFile(saved, text, 0o644))
				t.Logf("saved %s", saved)
			}
			require.NoError(t, os.RemoveAll(log))
			require.NoError(t, os.RemoveAll(filepath.Join(work, m.name)))
		}
	})
	return members
}

// clientConfig configures a client that reconnects promptly once its member has started.
func clientConfig(url string) clientv3.Config {
	const delay = 50 * time.Millisecond
	reconnect := grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: delay, Multiplier: 1, MaxDelay: delay},
		MinConnectTimeout: waitTimeout,
	})
	return clientv3.Config{
		Endpoints:   []string{url},
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{reconnect},
	}
}

func outputDirectory(t *testing.T) string {
	return filepath.Join(os.Getenv("OUTPUT"), t.Name())
}

func createOutputDirectory(t *testing.T) string {
	require.NoError(t, os.MkdirAll(outputDirectory(t), 0o755))
	return outputDirectory(t)
}

// harness runs a command from tests/harness and returns its output.
func harness(t *testing.T, arguments ...string) string {
	t.Helper()
	command := exec.Command("python3", append([]string{"-m", "quorate_harness"}, arguments...)...)
	command.Stderr = os.Stderr
	output, err := command.Output()
	require.NoError(t, err, "harness %v failed", arguments)
	return strings.TrimSpace(string(output))
}

func (m *member) pid(t *testing.T) int {
	_, text, _ := strings.Cut(harness(t, "list", m.name), "=")
	pid, err := strconv.Atoi(text)
	require.NoError(t, err)
	return pid
}

// eventually polls until the condition holds. Each attempt gets its own short deadline.
func eventually(t *testing.T, what string, condition func(context.Context) bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		done := condition(ctx)
		cancel()
		if done {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	t.Fatalf("timed out after %v waiting for %s", waitTimeout, what)
}

// leaderAmong waits until the given members agree that one of them is the leader.
func leaderAmong(t *testing.T, members []*member) (leader *member) {
	t.Helper()
	eventually(t, "a leader", func(ctx context.Context) bool {
		leader = nil
		reported := map[uint64]bool{}
		for _, m := range members {
			status, err := m.client.Status(ctx, m.url)
			if err != nil {
				return false
			}
			reported[status.Leader] = true
			if status.Leader == status.Header.MemberId {
				leader = m
			}
		}
		return leader != nil && len(reported) == 1
	})
	return leader
}

// awaitRevision waits until a linearizable read at this member returns at least the given revision,
// and returns the revision that it saw.
func (m *member) awaitRevision(t *testing.T, minimum int64) (revision int64) {
	t.Helper()
	what := fmt.Sprintf("%s to reach revision %d", m.name, minimum)
	eventually(t, what, func(ctx context.Context) bool {
		response, err := m.client.Get(ctx, "any key")
		if err != nil {
			return false
		}
		revision = response.Header.Revision
		return revision >= minimum
	})
	return revision
}
