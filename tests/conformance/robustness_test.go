package conformance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"golang.org/x/time/rate"
)

const (
	// How many revisions the clients must create before, during, and after a fault.
	revisionsPerPhase = 100
	// A fault lasts at least this long, so that some requests time out and others follow them.
	faultDuration = 3 * time.Second
	// Checking linearizability normally takes well under a second. Running out of time is a
	// failure.
	validationTimeout = 2 * time.Minute
)

func init() {
	// With the default of 200 ms, clients would give up on every request that spans an election,
	// and we'd never see how those requests are answered.
	traffic.RequestTimeout = 2 * time.Second
}

// A fault disrupts one member, and returns a function that ends the disruption.
type fault func(t *testing.T, n *network, victim *member, others []*member) (end func())

func kill(t *testing.T, _ *network, victim *member, _ []*member) func() {
	harness(t, "kill", victim.name)
	return func() { harness(t, "start", victim.name) }
}

func freeze(t *testing.T, _ *network, victim *member, _ []*member) func() {
	harness(t, "freeze", victim.name)
	return func() { harness(t, "thaw", victim.name) }
}

func isolate(t *testing.T, n *network, victim *member, others []*member) func() {
	n.isolate(victim, victim.pid(t))
	limit := leaderAmong(t, others).awaitRevision(t, 1)
	return func() {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		response, err := victim.client.Get(ctx, "any key", clientv3.WithSerializable())
		require.NoError(t, err)
		require.LessOrEqual(t, response.Header.Revision, limit, "the partition let writes through")
		n.heal()
	}
}

func TestRobustness(t *testing.T) {
	workloads := []struct {
		name    string
		traffic traffic.Traffic
	}{{"etcd", traffic.EtcdPutDeleteLease}, {"kubernetes", traffic.Kubernetes}}
	faults := []struct {
		name  string
		begin fault
	}{{"kill", kill}, {"freeze", freeze}, {"partition", isolate}}

	for _, workload := range workloads {
		for _, f := range faults {
			for _, role := range []string{"leader", "follower"} {
				t.Run(fmt.Sprintf("%s-%s-%s", workload.name, f.name, role), func(t *testing.T) {
					r := record(t, workload.traffic, func(members []*member, n *network) {
						disrupt(t, members, n, f.begin, role)
					})
					r.requireValid(t)
				})
			}
		}
	}
}

// disrupt applies a fault to a member with the given role, and checks that the other two members
// keep accepting writes.
func disrupt(t *testing.T, members []*member, n *network, begin fault, role string) {
	without := func(excluded *member) []*member {
		return slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return m == excluded })
	}
	victim := leaderAmong(t, members)
	if role == "follower" {
		victim = without(victim)[rand.IntN(2)]
	}
	end := begin(t, n, victim, without(victim))
	elapsed := time.After(faultDuration)
	awaitWrites(t, leaderAmong(t, without(victim)))
	<-elapsed
	end()
	awaitWrites(t, victim)
}

func awaitWrites(t *testing.T, m *member) {
	t.Helper()
	m.awaitRevision(t, m.awaitRevision(t, 1)+revisionsPerPhase)
}

// A recording holds everything that the validators need.
type recording struct {
	config  validate.Config
	reports []report.ClientReport
	history []model.EtcdRequest
}

// record starts a three-member cluster, and runs etcd's traffic against it until `during` returns.
func record(t *testing.T, workload traffic.Traffic, during func([]*member, *network)) recording {
	members := createCluster(t, []string{"--size=3", "--peer-name=" + proxyHost},
		// We need every revision afterward.
		"--auto-compaction-retention=0",
		// Keep the log short, so that a member that falls behind may need a snapshot.
		"--snapshot-count=50", "--snapshot-catchup-entries=20",
		"--watch-progress-notify-interval=100ms")
	n := startNetwork(t, members)
	harness(t, "start")
	var urls []string
	for _, m := range members {
		urls = append(urls, m.url)
	}

	ids, baseTime := identity.NewIDProvider(), time.Now()
	clients, watchers := client.NewSet(ids, baseTime), client.NewSet(ids, baseTime)
	defer clients.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*waitTimeout)
	defer cancel()
	control, err := clients.NewClient(urls)
	require.NoError(t, err)
	// The model requires a recorded read that proves the store started out empty.
	_, err = control.Get(ctx, "key")
	require.NoError(t, err)

	// Each member has a watch on the whole store for the whole run. The collector would spin if we
	// canceled its context or closed its clients, so we only ever stop it through the channel.
	lastRevision, collected := make(chan int64, 1), make(chan error, 1)
	defer close(lastRevision)
	go func() {
		collected <- client.CollectClusterWatchEvents(context.Background(),
			client.CollectClusterWatchEventsParam{
				Lg: zap.NewNop(), Endpoints: urls, MaxRevisionChan: lastRevision, ClientSet: watchers,
			})
	}()

	stopTraffic := startTraffic(ctx, t, workload, urls, clients)
	awaitWrites(t, members[0])
	during(members, n)
	stopTraffic()

	// The validators need the history to end with an acknowledged write.
	response, err := control.Put(ctx, "last", "write")
	require.NoError(t, err)
	lastRevision <- response.Header.Revision
	select {
	case err := <-collected:
		require.NoError(t, err)
	case <-time.After(waitTimeout):
		t.Fatalf("a watch never delivered revision %d", response.Header.Revision)
	}

	r := recording{
		config:  validate.Config{ExpectRevisionUnique: workload.ExpectUniqueRevision()},
		reports: slices.Concat(clients.Reports(), watchers.Reports()),
	}
	t.Cleanup(func() { r.saveIfFailed(t) })
	snapshots := readSnapshots(t, members)
	r.history = committedHistory(t, snapshots, r.reports)
	r.requireActivity(t, len(snapshots)-1)
	return r
}

// startTraffic starts etcd's key-value and watch clients, and returns a function that stops them.
func startTraffic(
	ctx context.Context, t *testing.T, workload traffic.Traffic, urls []string, set *client.ClientSet,
) (stop func()) {
	var running sync.WaitGroup
	finish := make(chan struct{})
	profile, watches := traffic.KeyValueMedium, traffic.WatchDefault
	limiter := rate.NewLimiter(rate.Limit(profile.MaximalQPS), int(profile.MaximalQPS))
	nonUniqueWrites := traffic.NewConcurrencyLimiter(profile.MaxNonUniqueRequestConcurrency)
	keys, objects := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()

	require.NoError(t, traffic.SimulateKeyValueTraffic(ctx, &running, &profile, urls, set, workload,
		traffic.RunTrafficLoopParam{
			QPSLimiter:                         limiter,
			IDs:                                set.IdentityProvider(),
			LeaseIDStorage:                     identity.NewLeaseIDStorage(),
			NonUniqueRequestConcurrencyLimiter: nonUniqueWrites,
			KeyStore:                           keys,
			Storage:                            objects,
			Finish:                             finish,
		}))
	require.NoError(t, traffic.SimulateWatchTraffic(ctx, &running, &watches, urls, set, workload,
		traffic.RunWatchLoopParam{
			Config:     watches,
			QPSLimiter: limiter,
			KeyStore:   keys,
			Storage:    objects,
			Finish:     finish,
			Logger:     zap.NewNop(),
		}))
	return func() {
		close(finish)
		running.Wait()
	}
}

// requireActivity logs what was recorded, and fails if a validator would have nothing to check.
func (r recording) requireActivity(t *testing.T, revisions int) {
	var requests, unknown, pastReads, events int
	for _, c := range r.reports {
		events += c.WatchEventCount()
		for _, operation := range c.KeyValue {
			requests++
			request := operation.Input.(model.EtcdRequest)
			failed := operation.Output.(model.MaybeEtcdResponse).Error != ""
			if failed && !request.IsRead() {
				unknown++
			} else if !failed && request.Type == model.Range && request.Range.Revision != 0 {
				pastReads++
			}
		}
	}
	t.Logf("%d requests (%d failed writes, %d reads at a revision), %d revisions, %d watch events",
		requests, unknown, pastReads, revisions, events)
	require.NotZero(t, pastReads, "no read at a specific revision succeeded")
	require.NotZero(t, events, "no watch events were recorded")
}

func (r recording) validate(logger *zap.Logger) validate.RobustnessResult {
	return validate.ValidateAndReturnVisualize(
		logger, r.config, r.reports, r.history, validationTimeout)
}

// verdict returns an error unless every validator ran and succeeded. We can't use the result's own
// Error method, because it counts a validator that didn't run as a success.
func verdict(result validate.RobustnessResult) error {
	for _, check := range []struct {
		name string
		validate.Result
	}{
		{"assumptions", result.Assumptions},
		{"linearizability", result.Linearization.Result},
		{"watch", result.Watch},
		{"serializable reads", result.Serializable},
	} {
		if check.Status == validate.Unknown {
			return fmt.Errorf("%s: skipped", check.name)
		} else if check.Status != validate.Success {
			return fmt.Errorf("%s: %s", check.name, check.String())
		}
	}
	return nil
}

func (r recording) requireValid(t *testing.T) {
	result := r.validate(zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel)))
	if linearization := result.Linearization; linearization.Status == validate.Failure {
		path := filepath.Join(createOutputDirectory(t), "history.html")
		assert.NoError(t, porcupine.VisualizePath(linearization.Model, linearization.Info, path))
	}
	require.NoError(t, verdict(result))
}

// saveIfFailed saves the clients' requests and watch events in etcd's report format.
func (r recording) saveIfFailed(t *testing.T) {
	if !t.Failed() {
		return
	}
	saved, err := report.NewTestReport(zap.NewNop(), filepath.Join(outputDirectory(t), "clients"),
		nil, &report.TrafficDetail{ExpectUniqueRevision: r.config.ExpectRevisionUnique})
	require.NoError(t, err)
	saved.SetClientReports(r.reports)
	require.NoError(t, saved.SaveEtcdData())
}
