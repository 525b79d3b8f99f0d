package conformance

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"k8s.io/apimachinery/pkg/api/apitesting"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	storagefeature "k8s.io/apiserver/pkg/storage/feature"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/utils/clock"
)

// The library's cases expect stored values to begin with this prefix.
const valuePrefix = "test!"

var (
	pods        = schema.GroupResource{Resource: "pods"}
	errInjected = errors.New("injected failure")
)

// A store is Kubernetes' etcd3 store on a new member, along with the hooks that the library's cases
// ask for. Kubernetes' own tests implement those hooks by changing private fields, whereas we hand
// the store a codec and a transformer whose behavior we can change later.
type store struct {
	storage.Interface
	client         *kubernetes.Client
	lists          *storagetesting.KubernetesRecorder
	codec          *breakableCodec
	transformer    *replaceableTransformer
	prefixer       *storagetesting.PrefixTransformer
	compactVersion int64
}

func newStore(t *testing.T, flags ...string) *store {
	members := createCluster(t, nil, flags...)
	harness(t, "start")
	client, err := kubernetes.New(clientConfig(members[0].url))
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })

	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)
	require.NoError(t, errors.Join(example.AddToScheme(scheme), examplev1.AddToScheme(scheme)))
	codec := apitesting.TestCodec(serializer.NewCodecFactory(scheme), examplev1.SchemeGroupVersion)
	s := &store{
		client:      client,
		lists:       storagetesting.NewKubernetesRecorder(client.Kubernetes),
		codec:       &breakableCodec{Codec: codec},
		transformer: &replaceableTransformer{},
		prefixer:    newPrefixer(),
	}
	s.transformer.set(s.prefixer)
	client.Kubernetes = s.lists
	client.KV = storagetesting.NewKVRecorder(client.KV, s.lists)

	compactor := etcd3.NewCompactor(client.Client, 0, clock.RealClock{}, nil)
	t.Cleanup(compactor.Stop)
	// The TTL cases would time out if keys shared a lease for the default of one minute.
	leases := etcd3.NewDefaultLeaseManagerConfig()
	leases.ReuseDurationSeconds = 1
	versioner := storage.APIObjectVersioner{}
	storagefeature.DefaultFeatureSupportChecker = storagefeature.NewDefaultFeatureSupportChecker()
	inner, err := etcd3.New(client, compactor, s.codec,
		func() runtime.Object { return &example.Pod{} },
		func() runtime.Object { return &example.PodList{} },
		"", "/pods/", pods, s.transformer, leases,
		etcd3.NewDefaultDecoder(s.codec, versioner), versioner)
	require.NoError(t, err)
	s.Interface = inner
	t.Cleanup(func() {
		inner.Close()
		// Kubernetes would quietly switch to Range, and the case would pass without testing
		// streams.
		if !storagefeature.DefaultFeatureSupportChecker.Supports(storage.RangeStream) {
			t.Error("the server doesn't implement RangeStream")
		}
	})
	return s
}

func newPrefixer() *storagetesting.PrefixTransformer {
	return storagetesting.NewPrefixTransformer([]byte(valuePrefix), false)
}

func (s *store) UpdateTransformer(modify storagetesting.TransformerModifier) (undo func()) {
	previous := s.transformer.get()
	s.transformer.set(modify(previous))
	return func() { s.transformer.set(previous) }
}

func (s *store) UpdatePrefixTransformer(modify storagetesting.PrefixTransformerModifier) func() {
	return s.UpdateTransformer(func(value.Transformer) value.Transformer {
		return modify(newPrefixer())
	})
}

func (s *store) breakTransformer(broken bool) {
	if broken {
		s.transformer.set(unreadable{s.prefixer})
	} else {
		s.transformer.set(s.prefixer)
	}
}

// checkKey checks that the key holds a pod, without the fields that are only filled in on reads.
func (s *store) checkKey(ctx context.Context, t *testing.T, key string) {
	response, err := s.client.KV.Get(ctx, key)
	require.NoError(t, err)
	require.Len(t, response.Kvs, 1)
	data, _, err := newPrefixer().TransformFromStorage(
		ctx, response.Kvs[0].Value, value.DefaultContext(key))
	require.NoError(t, err)
	var pod example.Pod
	require.NoError(t, runtime.DecodeInto(s.codec, data, &pod))
	require.Empty(t, pod.ResourceVersion)
	require.Empty(t, pod.SelfLink)
}

// checkReads checks how many objects the last list had to process.
func (s *store) checkReads(t *testing.T, _, objects uint64) {
	require.Equal(t, objects, s.prefixer.GetReadsAndReset())
}

func (s *store) increaseRevision(ctx context.Context, t *testing.T) int64 {
	response, err := s.client.KV.Put(ctx, "unrelated", "")
	require.NoError(t, err)
	return response.Header.Revision
}

// compact compacts the way kube-apiserver does, and waits for the store to notice.
func (s *store) compact(ctx context.Context, t *testing.T, resourceVersion string) {
	revision, err := strconv.ParseInt(resourceVersion, 10, 64)
	require.NoError(t, err)
	s.compactVersion, _, _, err = etcd3.Compact(ctx, s.client.Client, s.compactVersion, revision)
	require.NoError(t, err)
	eventually(t, "the store to notice the compaction", func(context.Context) bool {
		return s.CompactRevision() == revision
	})
}

func (s *store) keys(ctx context.Context) ([]string, error) {
	response, err := s.client.KV.Get(ctx, "/pods/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	var keys []string
	for _, kv := range response.Kvs {
		keys = append(keys, string(kv.Key))
	}
	return keys, nil
}

// corruptObjectError returns an error of the private type that etcd3 uses for corrupt objects.
func corruptObjectError(ctx context.Context) error {
	transformer := etcd3.WithCorruptObjErrorHandlingTransformer(unreadable{})
	_, _, err := transformer.TransformFromStorage(ctx, nil, nil)
	return err
}

type replaceableTransformer struct {
	current atomic.Pointer[value.Transformer]
}

func (r *replaceableTransformer) get() value.Transformer     { return *r.current.Load() }
func (r *replaceableTransformer) set(next value.Transformer) { r.current.Store(&next) }

func (r *replaceableTransformer) TransformFromStorage(
	ctx context.Context, data []byte, dataContext value.Context,
) ([]byte, bool, error) {
	return r.get().TransformFromStorage(ctx, data, dataContext)
}

func (r *replaceableTransformer) TransformToStorage(
	ctx context.Context, data []byte, dataContext value.Context,
) ([]byte, error) {
	return r.get().TransformToStorage(ctx, data, dataContext)
}

// unreadable is a transformer that can write values but fails to read them.
type unreadable struct{ value.Transformer }

func (unreadable) TransformFromStorage(context.Context, []byte, value.Context) ([]byte, bool, error) {
	return nil, false, errInjected
}

type breakableCodec struct {
	runtime.Codec
	broken atomic.Bool
}

func (c *breakableCodec) Decode(
	data []byte, defaults *schema.GroupVersionKind, into runtime.Object,
) (runtime.Object, *schema.GroupVersionKind, error) {
	if c.broken.Load() {
		return nil, nil, errInjected
	}
	return c.Codec.Decode(data, defaults, into)
}
