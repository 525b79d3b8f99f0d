package conformance

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const (
	sessionCount = 12
	sessionTTL   = 10 * time.Second
	// The Go client renews a lease after a third of its TTL.
	keepaliveInterval = sessionTTL / 3
)

// The Go client only moves its keepalives to another member when their stream fails, so a member
// that's cut off from its peers has to close the stream while there's still time to renew.
func TestSessionsSurvivePartition(t *testing.T) {
	for _, role := range []string{"follower", "leader"} {
		t.Run(role, func(t *testing.T) { partitionSessions(t, role) })
	}
}

func partitionSessions(t *testing.T, role string) {
	// We keep the default election timeout, since it determines how soon the stream closes.
	members := createCluster(t, []string{"--size=3", "--peer-name=" + proxyHost})
	n := startNetwork(t, members)
	harness(t, "start")
	leader := leaderAmong(t, members)
	victim := leader
	if role == "follower" {
		victim = members[(slices.Index(members, leader)+1)%len(members)]
	}
	others := slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return m == victim })
	victimID, pid := victim.status(t).Header.MemberId, victim.pid(t)

	// Stagger the sessions so that the partition catches each at a different point in the interval.
	var sessions []*observedSession
	start := time.Now()
	for i := range time.Duration(sessionCount) {
		time.Sleep(time.Until(start.Add(i * keepaliveInterval / sessionCount)))
		sessions = append(sessions, openSession(t, victim, members))
	}

	// Check where the keepalives go now that the clients have all three members to choose from.
	opened := time.Now()
	eventually(t, "every session to be renewed", func(context.Context) bool {
		return !slices.ContainsFunc(sessions, func(s *observedSession) bool {
			return !s.lastRenewal().at.After(opened)
		})
	})
	require.Equal(t, leader.name, leaderAmong(t, members).name, "the leader changed during setup")
	var ages []time.Duration
	for i, s := range sessions {
		last := s.lastRenewal()
		require.Equal(t, victimID, last.memberID, "session %d isn't using %s", i, victim.name)
		ages = append(ages, time.Since(last.at).Round(10*time.Millisecond))
	}
	n.isolate(victim, pid)
	t.Logf("cut off %s; time since each session's last renewal: %v", victim.name, ages)

	// After two TTLs, a session can only be alive if it was renewed well into the partition.
	time.Sleep(2 * sessionTTL)
	require.Zero(t, victim.status(t).Leader, "%s still has a leader", victim.name)
	newLeader := leaderAmong(t, others)
	lost := 0
	for i, s := range sessions {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		lease, err := newLeader.client.TimeToLive(ctx, s.Lease())
		cancel()
		require.NoError(t, err)
		if closed := s.closed(); closed || lease.TTL < 0 {
			t.Logf("lost session %d (closed by the client: %t, TTL: %d)", i, closed, lease.TTL)
			lost++
			continue
		}
		assert.NotEqual(t, victimID, s.lastRenewal().memberID,
			"session %d was last renewed by the member that's cut off", i)
	}
	t.Logf("lost %d of %d sessions", lost, sessionCount)
	require.Zero(t, lost, "sessions were lost while %s was cut off", victim.name)
}

func (m *member) status(t *testing.T) *clientv3.StatusResponse {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	status, err := m.client.Status(ctx, m.url)
	require.NoError(t, err)
	return status
}

// An observedSession has its own client, and records the latest keepalive response it received.
type observedSession struct {
	*concurrency.Session
	last atomic.Pointer[renewal]
}

type renewal struct {
	memberID uint64
	at       time.Time
}

// openSession returns a session whose client knows every member but sends its keepalives to
// `first`. We hold back the other endpoints until the keepalive stream is open.
func openSession(t *testing.T, first *member, members []*member) *observedSession {
	s := &observedSession{}
	s.last.Store(&renewal{})
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{first.url},
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(s.observe)},
	})
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	s.Session, err = concurrency.NewSession(client, concurrency.WithTTL(int(sessionTTL.Seconds())))
	require.NoError(t, err)
	eventually(t, "the first keepalive response", func(context.Context) bool {
		return !s.lastRenewal().at.IsZero()
	})

	var urls []string
	for _, m := range members {
		urls = append(urls, m.url)
	}
	client.SetEndpoints(urls...)
	return s
}

func (s *observedSession) lastRenewal() renewal { return *s.last.Load() }

func (s *observedSession) closed() bool {
	select {
	case <-s.Done():
		return true
	default:
		return false
	}
}

func (s *observedSession) observe(ctx context.Context, description *grpc.StreamDesc,
	connection *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, description, connection, method, options...)
	if err != nil {
		return nil, err
	}
	return observedStream{stream, s}, nil
}

type observedStream struct {
	grpc.ClientStream
	session *observedSession
}

func (s observedStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if response, ok := message.(*etcdserverpb.LeaseKeepAliveResponse); ok && err == nil {
		s.session.last.Store(&renewal{response.Header.MemberId, time.Now()})
	}
	return err
}
