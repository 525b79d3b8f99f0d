package conformance

import (
	"context"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	library "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/util/feature"
	"k8s.io/component-base/featuregate"
	gatetesting "k8s.io/component-base/featuregate/testing"
)

func TestKubernetes(t *testing.T) {
	for _, test := range []func(context.Context, *testing.T, storage.Interface){
		library.RunSendInitialEventsBackwardCompatibility,
		library.RunTestClusterScopedWatch,
		library.RunTestConditionalDelete,
		library.RunTestCreateWithKeyExist,
		library.RunTestCreateWithTTL,
		library.RunTestDelayedWatchDelivery,
		library.RunTestDeleteTriggerWatch,
		library.RunTestDeleteWithConflict,
		library.RunTestDeleteWithSuggestion,
		library.RunTestDeleteWithSuggestionAndConflict,
		library.RunTestDeleteWithSuggestionOfDeletedObject,
		library.RunTestGet,
		library.RunTestGetListRecursivePrefix,
		library.RunTestGuaranteedUpdateWithConflict,
		library.RunTestGuaranteedUpdateWithSuggestionAndConflict,
		library.RunTestGuaranteedUpdateWithTTL,
		library.RunTestKeySchema,
		library.RunTestListPaging,
		library.RunTestNamespaceScopedList,
		library.RunTestNamespaceScopedWatch,
		library.RunTestPreconditionalDeleteWithOnlySuggestionPass,
		library.RunTestPreconditionalDeleteWithSuggestion,
		library.RunTestUnconditionalDelete,
		library.RunTestValidateDeletionWithOnlySuggestionValid,
		library.RunTestValidateDeletionWithSuggestion,
		library.RunTestWatch,
		library.RunTestWatchContextCancel,
		library.RunTestWatchDeleteEventObjectHaveLatestRV,
		library.RunTestWatchFromNonZero,
		library.RunTestWatchInitializationSignal,
		library.RunTestWatcherTimeout,
	} {
		run(t, nameOf(test), func(ctx context.Context, t *testing.T, s *store) { test(ctx, t, s) })
	}
	for _, test := range []func(context.Context, *testing.T, library.InterfaceWithPrefixTransformer){
		library.RunTestGuaranteedUpdateChecksStoredData,
		library.RunTestListResourceVersionMatch,
		library.RunTestTransformationFailure,
		library.RunTestWatchError,
		library.RunWatchErrorIsBlockingFurtherEvents,
	} {
		run(t, nameOf(test), func(ctx context.Context, t *testing.T, s *store) { test(ctx, t, s) })
	}

	testWrites(t)
	testLists(t)
	testWatches(t)
	testCorruptObjects(t)
	t.Run("WithRangeStream", func(t *testing.T) {
		setGate(t, features.EtcdRangeStream, true)
		testStreamableReads(t)
	})
	t.Run("WithoutRangeStream", func(t *testing.T) {
		setGate(t, features.EtcdRangeStream, false)
		testStreamableReads(t)
	})
}

func testWrites(t *testing.T) {
	run(t, "RunTestCreate", func(ctx context.Context, t *testing.T, s *store) {
		library.RunTestCreate(ctx, t, s, s.checkKey)
	})
	run(t, "RunTestGuaranteedUpdate", func(ctx context.Context, t *testing.T, s *store) {
		library.RunTestGuaranteedUpdate(ctx, t, s, s.checkKey)
	})
}

func testLists(t *testing.T) {
	for _, test := range []func(context.Context, *testing.T, storage.Interface, library.CallsValidation){
		library.RunTestListContinuation,
		library.RunTestListContinuationWithFilter,
		library.RunTestListPaginationRareObject,
	} {
		run(t, nameOf(test), func(ctx context.Context, t *testing.T, s *store) {
			test(ctx, t, s, s.checkReads)
		})
	}
	run(t, "RunTestGetListNonRecursive", func(ctx context.Context, t *testing.T, s *store) {
		library.RunTestGetListNonRecursive(ctx, t, s.increaseRevision, s)
	})
	run(t, "RunTestListInconsistentContinuation", func(ctx context.Context, t *testing.T, s *store) {
		library.RunTestListInconsistentContinuation(ctx, t, s, s.compact)
	})
	run(t, "RunTestCompactRevision", func(ctx context.Context, t *testing.T, s *store) {
		library.RunTestCompactRevision(ctx, t, s, s.increaseRevision, s.compact)
	})
	run(t, "RunTestStats", func(ctx context.Context, t *testing.T, s *store) {
		library.RunTestStats(ctx, t, s, s.codec, s.transformer, false)
	})
	run(t, "RunTestStats-sizes", func(ctx context.Context, t *testing.T, s *store) {
		require.NoError(t, s.EnableResourceSizeEstimation(s.keys))
		library.RunTestStats(ctx, t, s, s.codec, s.transformer, true)
	})
}

func testWatches(t *testing.T) {
	const frequentProgress = "--watch-progress-notify-interval=1s"
	run(t, "RunTestWatchFromZero", func(ctx context.Context, t *testing.T, s *store) {
		library.RunTestWatchFromZero(ctx, t, s, s.compact)
	})
	run(t, "RunOptionalTestProgressNotify", func(ctx context.Context, t *testing.T, s *store) {
		library.RunOptionalTestProgressNotify(ctx, t, s, s.increaseRevision)
	}, frequentProgress)
	run(t, "RunTestWatchDispatchBookmarkEvents", func(ctx context.Context, t *testing.T, s *store) {
		// Only the watch cache turns progress notifications into bookmarks.
		library.RunTestWatchDispatchBookmarkEvents(ctx, t, s, false)
	}, frequentProgress)
}

// testStreamableReads runs the cases that use either Range or RangeStream, depending on a feature
// gate.
func testStreamableReads(t *testing.T) {
	for _, test := range []func(context.Context, *testing.T, storage.Interface){
		library.RunWatchListMatchSingle,
		library.RunWatchSemanticInitialEventsExtended,
		library.RunWatchSemantics,
	} {
		run(t, nameOf(test), func(ctx context.Context, t *testing.T, s *store) { test(ctx, t, s) })
	}
	const watchCache, consistentReads, cacheSnapshots = false, true, false
	run(t, "RunTestList", func(ctx context.Context, t *testing.T, s *store) {
		library.RunTestList(ctx, t, s, s.compact, watchCache, s.lists)
	})
	run(t, "RunTestConsistentList", func(ctx context.Context, t *testing.T, s *store) {
		library.RunTestConsistentList(ctx, t, s, s.increaseRevision,
			watchCache, consistentReads, cacheSnapshots)
	})
}

func testCorruptObjects(t *testing.T) {
	run(t, "RunTestDeleteExpectedTransformOrDecodeError-codec",
		func(ctx context.Context, t *testing.T, s *store) {
			library.RunTestDeleteExpectedTransformOrDecodeError(ctx, t, s, s.codec.broken.Store)
		})
	run(t, "RunTestDeleteExpectedTransformOrDecodeError-transformer",
		func(ctx context.Context, t *testing.T, s *store) {
			library.RunTestDeleteExpectedTransformOrDecodeError(ctx, t, s, s.breakTransformer)
		})
	run(t, "RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError",
		func(ctx context.Context, t *testing.T, s *store) {
			library.RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError(
				ctx, t, s, s.codec.broken.Store)
		})
	run(t, "RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError",
		func(ctx context.Context, t *testing.T, s *store) {
			library.RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError(
				ctx, t, s)
		})
	run(t, "RunTestWatchWithUnsafeDelete", func(ctx context.Context, t *testing.T, s *store) {
		library.RunTestWatchWithUnsafeDelete(ctx, t, s, corruptObjectError(ctx))
	})
	run(t, "RunTestGetListWithErrorAggregation", func(ctx context.Context, t *testing.T, s *store) {
		s.Interface = etcd3.NewStoreWithUnsafeCorruptObjectDeletion(s.Interface, pods)
		library.RunTestGetListWithErrorAggregation(ctx, t, s, corruptObjectError(ctx))
	})
	t.Run("RunTestGetListWithoutErrorAggregation", func(t *testing.T) {
		// The store reads this gate when it's created.
		setGate(t, features.AllowUnsafeMalformedObjectDeletion, false)
		ctx := t.Context()
		library.RunTestGetListWithoutErrorAggregation(ctx, t, newStore(t), corruptObjectError(ctx))
	})
}

// run runs one case against a new member, which is started with the given flags.
func run(t *testing.T, name string, test func(context.Context, *testing.T, *store), flags ...string) {
	t.Run(name, func(t *testing.T) {
		// Some cases have parallel subtests, which only run after this function has returned.
		ctx, cancel := context.WithTimeout(t.Context(), 2*waitTimeout)
		t.Cleanup(cancel)
		test(ctx, t, newStore(t, flags...))
	})
}

func nameOf(function any) string {
	return path.Ext(runtime.FuncForPC(reflect.ValueOf(function).Pointer()).Name())[1:]
}

func setGate(t *testing.T, gate featuregate.Feature, enabled bool) {
	gatetesting.SetFeatureGateDuringTest(t, feature.DefaultFeatureGate, gate, enabled)
}

// TestEveryKubernetesCaseIsRunOrListed keeps us from missing new cases when we upgrade the library.
func TestEveryKubernetesCaseIsRunOrListed(t *testing.T) {
	directory, err := exec.Command(
		"go", "list", "-f", "{{.Dir}}", "k8s.io/apiserver/pkg/storage/testing").Output()
	require.NoError(t, err)
	sources, err := filepath.Glob(filepath.Join(strings.TrimSpace(string(directory)), "*.go"))
	require.NoError(t, err)

	offered := namesIn(t, `(?m)^func (Run\w+)`, sources...)
	called := namesIn(t, `(?m)^\s+library\.(Run\w+)`, "kubernetes_test.go")
	listed := namesIn(t, "(?m)^- `(Run\\w+)`", "README.md")
	t.Logf("the library has %d Run functions: we run %d and leave out %d",
		len(offered), len(called), len(listed))
	assert.ElementsMatch(t, offered, slices.Concat(called, listed),
		"each function must be either run in kubernetes_test.go or listed in README.md")
}

// namesIn returns the distinct strings that the pattern's group matches in the files.
func namesIn(t *testing.T, pattern string, files ...string) []string {
	var names []string
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
			names = append(names, match[1])
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
