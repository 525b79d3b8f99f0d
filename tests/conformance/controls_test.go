package conformance

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
)

// TestControls shows that validation can fail. Each control spoils a valid recording in one way,
// and the validator responsible for that guarantee has to reject it.
func TestControls(t *testing.T) {
	valid := record(t, traffic.EtcdPutDeleteLease, func([]*member, *network) {})
	valid.requireValid(t)

	for _, control := range []struct {
		name   string
		tamper func(*testing.T, *recording)
		want   string
	}{
		{"tampered-read", changeRead(false), "linearizability: Failure: illegal"},
		{"tampered-past-read", changeRead(true), "serializable reads: Failure"},
		{"tampered-watch", dropWatchEvents, "watch: Failure: broke Reliable"},
		{"missing-history", func(_ *testing.T, r *recording) { r.history = nil }, "watch: skipped"},
	} {
		t.Run(control.name, func(t *testing.T) {
			r := valid
			r.reports = slices.Clone(valid.reports)
			control.tamper(t, &r)
			require.ErrorContains(t, verdict(r.validate(zap.NewNop())), control.want)
		})
	}
}

// changeRead alters the value returned by one read, either of the latest revision or of a past one.
func changeRead(past bool) func(*testing.T, *recording) {
	return func(t *testing.T, r *recording) {
		for c, client := range r.reports {
			for i, operation := range client.KeyValue {
				response := operation.Output.(model.MaybeEtcdResponse)
				if response.Range == nil || len(response.Range.KVs) == 0 {
					continue
				}
				revision := operation.Input.(model.EtcdRequest).Range.Revision
				if revision == response.Revision || (revision != 0) != past {
					continue
				}
				kvs := slices.Clone(response.Range.KVs)
				kvs[0].Value = model.ToValueOrHash("tampered")
				response.Range = &model.RangeResponse{KVs: kvs, Count: response.Range.Count}
				r.reports[c].KeyValue = slices.Clone(client.KeyValue)
				r.reports[c].KeyValue[i].Output = response
				return
			}
		}
		t.Fatal("found no read to tamper with")
	}
}

// dropWatchEvents removes one response from the middle of a watch. What remains is still ordered
// and unique, so only a comparison with the committed history can reveal the gap.
func dropWatchEvents(t *testing.T, r *recording) {
	for c, client := range r.reports {
		for w, watch := range client.Watch {
			var withEvents []int
			for i, response := range watch.Responses {
				if len(response.Events) > 0 {
					withEvents = append(withEvents, i)
				}
			}
			if len(withEvents) >= 3 {
				i := withEvents[1]
				r.reports[c].Watch = slices.Clone(client.Watch)
				r.reports[c].Watch[w].Responses = slices.Delete(slices.Clone(watch.Responses), i, i+1)
				return
			}
		}
	}
	t.Fatal("found no watch to tamper with")
}
