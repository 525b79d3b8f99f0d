package conformance

import (
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.uber.org/zap"
)

// A snapshot is the whole store at one revision.
type snapshot map[string]entry

type entry struct {
	model.ValueRevision
	lease int64
}

// readSnapshots reads every revision from every member, and checks that the members agree. The
// result is indexed by revision.
func readSnapshots(t *testing.T, members []*member) []snapshot {
	last := members[0].awaitRevision(t, 1)
	snapshots := make([]snapshot, last+1)
	for i, m := range members {
		m.awaitRevision(t, last)
		for revision := int64(1); revision <= last; revision++ {
			got := readSnapshot(t, m, revision)
			if i == 0 {
				snapshots[revision] = got
			}
			require.Equal(t, snapshots[revision], got,
				"%s and %s disagree about revision %d", members[0].name, m.name, revision)
		}
	}
	return snapshots
}

func readSnapshot(t *testing.T, m *member, revision int64) snapshot {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	response, err := m.client.Get(ctx, "",
		clientv3.WithPrefix(), clientv3.WithRev(revision), clientv3.WithSerializable())
	require.NoError(t, err, "failed to read revision %d from %s", revision, m.name)
	result := snapshot{}
	for _, kv := range response.Kvs {
		value := model.ValueRevision{
			Value:       model.ToValueOrHash(string(kv.Value)),
			ModRevision: kv.ModRevision,
			Version:     kv.Version,
		}
		result[string(kv.Key)] = entry{value, kv.Lease}
	}
	return result
}

// committedHistory works out which request produced each revision. This stands in for the list that
// etcd's own tests read from its write-ahead log, and it doesn't depend on any watch.
func committedHistory(
	t *testing.T, snapshots []snapshot, reports []report.ClientReport,
) []model.EtcdRequest {
	// The traffic generators never put the same value twice, so a value identifies its request.
	writers := map[model.PutOptions]model.EtcdRequest{}
	unacknowledgedDeletes := map[string]bool{}
	for _, r := range reports {
		for _, operation := range r.KeyValue {
			request := operation.Input.(model.EtcdRequest)
			if request.Type != model.Txn {
				continue
			}
			failed := operation.Output.(model.MaybeEtcdResponse).Error != ""
			for _, step := range request.Txn.AllOperations() {
				if step.Type == model.PutOperation {
					writers[step.Put] = request
				} else if step.Type == model.DeleteOperation && failed {
					unacknowledgedDeletes[step.Delete.Key] = true
				}
			}
		}
	}

	var history, ambiguous []model.EtcdRequest
	granted := map[int64]bool{}
	applied := map[*model.TxnRequest]int{}
	for revision := 2; revision < len(snapshots); revision++ {
		before, after := snapshots[revision-1], snapshots[revision]
		written := after.keysWhere(func(key string, e entry) bool { return e != before[key] })
		deleted := before.keysWhere(func(key string, _ entry) bool { return after[key] == entry{} })

		if len(written) > 0 {
			key, e := written[0], after[written[0]]
			request, found := writers[model.PutOptions{Key: key, Value: e.Value, LeaseID: e.lease}]
			require.True(t, found, "no client sent the put of %q at revision %d", key, revision)
			require.Zero(t, applied[request.Txn], "revision %d repeats an earlier write", revision)
			applied[request.Txn] = revision
			// Granting a lease doesn't create a revision, so we add the grant when it's first
			// needed.
			if e.lease != 0 && !granted[e.lease] {
				granted[e.lease] = true
				grant := &model.LeaseGrantRequest{LeaseID: e.lease}
				history = append(history, model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: grant})
			}
			history = append(history, request)
			continue
		}

		require.NotEmpty(t, deleted, "nothing changed at revision %d", revision)
		lease := before[deleted[0]].lease
		leased := before.keysWhere(func(_ string, e entry) bool { return e.lease == lease })
		if lease == 0 || !slices.Equal(deleted, leased) {
			history = append(history, deleteRequest(deleted[0]))
			continue
		}
		delete(granted, lease)
		revoke := &model.LeaseRevokeRequest{LeaseID: lease}
		history = append(history, model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: revoke})

		// Deleting a lease's only key looks just like revoking the lease, but the validator
		// discards an unacknowledged delete that isn't in the history. Listing that delete last,
		// with a condition that never holds, leaves the validator free to decide whether and when
		// it took effect.
		if len(deleted) == 1 && unacknowledgedDeletes[deleted[0]] {
			never := model.EtcdCondition{Key: deleted[0], ExpectedRevision: -1}
			ambiguous = append(ambiguous, deleteRequest(deleted[0], never))
		}
	}
	history = append(history, ambiguous...)
	requireReplayMatches(t, history, snapshots)
	return history
}

// requireReplayMatches checks that replaying the history in etcd's model reproduces every revision
// of the real store. Among other things, this catches a transaction that was only partly applied.
func requireReplayMatches(t *testing.T, history []model.EtcdRequest, snapshots []snapshot) {
	replay := model.NewReplay(history)
	for revision := 1; revision < len(snapshots); revision++ {
		state, err := replay.StateForRevision(int64(revision))
		require.NoError(t, err)
		want := snapshot{}
		keys, values, leases := state.KeysValueLeases()
		for i, key := range keys {
			want[key] = entry{values[i], leases[i]}
		}
		require.Equal(t, want, snapshots[revision],
			"the store differs from etcd's model at revision %d", revision)
	}
}

// keysWhere returns the matching keys in sorted order.
func (s snapshot) keysWhere(matches func(string, entry) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(key string) bool {
		return !matches(key, s[key])
	})
}

func deleteRequest(key string, conditions ...model.EtcdCondition) model.EtcdRequest {
	step := model.EtcdOperation{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: key}}
	return model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{
		Conditions:          conditions,
		OperationsOnSuccess: []model.EtcdOperation{step},
	}}
}

// A lease's only key disappears, and a client has an unacknowledged delete for that key. The
// history has to be valid whether or not that delete was the cause. Real runs rarely hit this case.
func TestHistoryAllowsEitherDeleteOrRevoke(t *testing.T) {
	const lease = 7
	header := func(revision int64) *pb.ResponseHeader { return &pb.ResponseHeader{Revision: revision} }
	first := func(value string, revision int64) model.ValueRevision {
		return model.ValueRevision{Value: model.ToValueOrHash(value), ModRevision: revision, Version: 1}
	}
	snapshots := []snapshot{
		1: {},
		2: {"a": {first("1", 2), lease}},
		3: {},
		4: {"b": {first("2", 4), 0}},
	}

	for _, cause := range []string{"delete", "revoke"} {
		t.Run(cause, func(t *testing.T) {
			h := model.NewAppendableHistory(identity.NewIDProvider())
			h.AppendRange("a", "", 0, 0, false, 1, 2, &clientv3.GetResponse{Header: header(1)}, nil)
			h.AppendLeaseGrant(3, 4, &clientv3.LeaseGrantResponse{ResponseHeader: header(1), ID: lease}, nil)
			h.AppendPutWithLease("a", "1", lease, 5, 6, &clientv3.PutResponse{Header: header(2)}, nil)
			if cause == "delete" {
				h.AppendDelete("a", 7, 8, nil, context.DeadlineExceeded)
			} else {
				h.AppendLeaseRevoke(lease, 7, 8, nil, context.DeadlineExceeded)
			}
			h.AppendPut("b", "2", 9, 10, &clientv3.PutResponse{Header: header(4)}, nil)
			if cause == "revoke" {
				h.AppendDelete("a", 11, 12, nil, context.DeadlineExceeded)
			}
			r := recording{reports: []report.ClientReport{{KeyValue: h.Operations()}}}
			r.history = committedHistory(t, snapshots, r.reports)
			require.NoError(t, verdict(r.validate(zap.NewNop())))
		})
	}
}
