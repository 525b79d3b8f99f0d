package quorate_test

// These tests cover behavior that is specific to Go. The scenarios in sdk/tests cover the rest.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	quorate "quorate/sdk/go"
	"quorate/sdk/go/quoratetest"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func waitUntil(t *testing.T, condition func() bool) {
	t.Helper()
	for start := time.Now(); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > 2*time.Minute {
			t.Fatal("timed out waiting for the condition")
		}
	}
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got the error %v, want %v", got, want)
	}
}

func TestNewRejectsInvalidOptions(t *testing.T) {
	for _, option := range []quorate.Option{
		quorate.WithEndpoints(),
		quorate.WithEndpoints("ftp://host"),
		quorate.WithTTL(0),
		quorate.WithCAFile("go.mod"),
	} {
		_, err := quorate.New(option)
		wantError(t, err, quorate.ErrInvalid)
	}
}

func TestLockIgnoresResponseFromNonQuorateServer(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"token": 1}`)
	}))
	defer server.Close()
	q := must(quorate.New(quorate.WithEndpoints(server.URL)))
	defer q.Close()
	_, _, err := q.TryLock(t.Context(), "x")
	wantError(t, err, quorate.ErrUnavailable)
}

func TestClientAbandonsUnresponsiveEndpointEvenIfDeadlineIsShort(t *testing.T) {
	silent := must(net.Listen("tcp", "127.0.0.1:0"))
	defer silent.Close()
	var state atomic.Value
	q := must(quorate.New(
		quorate.WithEndpoints(silent.Addr().String()),
		quorate.WithStateHook(func(next quorate.State) { state.Store(next) }),
	))
	defer q.Close()
	for range 20 { // a stall can use up the deadline before an attempt starts
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		_, err := q.Counter("x").Get(ctx)
		cancel()
		wantError(t, err, context.DeadlineExceeded)
		if state.Load() == quorate.Suspended {
			return
		}
	}
	t.Error("the client stays at the endpoint")
}

func TestBlockedStateHookDoesNotDelayLossSignal(t *testing.T) {
	member := quoratetest.Start(t)
	states := make(chan quorate.State)
	q := member.Client(quorate.WithStateHook(func(state quorate.State) {
		select {
		case states <- state:
		case <-t.Context().Done():
		}
	}))
	held := must(q.Lock(t.Context(), "x"))
	member.LoseLock(q, "x")
	<-held.Context().Done()
	wantError(t, held.Release(), quorate.ErrLost)
	<-states
}

func TestLockContextIsCanceledWhenParentIsCanceledOrLockIsLost(t *testing.T) {
	member := quoratetest.Start(t)
	q := member.Client()
	ctx, cancel := context.WithCancel(t.Context())
	held := must(q.Lock(ctx, "x"))
	cancel()
	wantError(t, held.Context().Err(), context.Canceled)
	wantError(t, held.Check(), nil)
	wantError(t, held.Release(), nil)
	wantError(t, held.Check(), quorate.ErrLost)

	next := must(q.Lock(t.Context(), "x"))
	wantError(t, held.Release(), nil)
	wantError(t, next.Check(), nil)
	member.LoseLock(q, "x")
	<-next.Context().Done()
	wantError(t, context.Cause(next.Context()), quorate.ErrLost)
	wantError(t, next.Release(), quorate.ErrLost)
}

func TestCanceledCallersNeitherOverlapNorLeakClaims(t *testing.T) {
	member := quoratetest.Start(t)
	type acquire func(context.Context, *quorate.Client) (quorate.Held, error)
	for name, acquire := range map[string]acquire{
		"lock": func(ctx context.Context, q *quorate.Client) (quorate.Held, error) {
			return q.Lock(ctx, "x")
		},
		"election": func(ctx context.Context, q *quorate.Client) (quorate.Held, error) {
			return q.Election("x").Campaign(ctx, "")
		},
		"semaphore": func(ctx context.Context, q *quorate.Client) (quorate.Held, error) {
			return q.Semaphore("x", 1).Acquire(ctx, 1)
		},
	} {
		var holders, lastToken atomic.Int64
		use := func(held quorate.Held) {
			if holders.Add(1) != 1 || lastToken.Swap(held.Token()) >= held.Token() {
				t.Errorf("%s: token %d overlaps another holder", name, held.Token())
			}
			time.Sleep(time.Millisecond) // simulate some work
			holders.Add(-1)
			wantError(t, held.Release(), nil)
		}
		var callers sync.WaitGroup
		for range 3 {
			// Keep the TTL short. If a request arrives after its own withdrawal, it leaves behind a
			// claim that blocks the others until the next keepalive.
			q := member.Client(quorate.WithTTL(15 * time.Second))
			for range 3 {
				callers.Go(func() {
					for range 15 {
						ctx, cancel := context.WithTimeout(t.Context(), rand.N(100*time.Millisecond))
						if held, err := acquire(ctx, q); err == nil {
							use(held)
						} else {
							wantError(t, err, context.DeadlineExceeded)
						}
						cancel()
					}
					use(must(acquire(t.Context(), q)))
				})
			}
		}
		callers.Wait()
	}
}

func TestHandlerCanWaitForLockDuringDrain(t *testing.T) {
	member := quoratetest.Start(t)
	q := member.Client()
	rival := must(member.Client().Lock(t.Context(), "x"))
	began := make(chan struct{})
	must(q.Every(t.Context(), "job", "@yearly", func(ctx context.Context, _ quorate.Message) error {
		close(began)
		return must(q.Lock(ctx, "x")).Release()
	}))
	member.FireTick(q, "job")
	<-began
	var shutdown sync.WaitGroup
	for _, err := range q.Group("g").Observe(t.Context()) {
		if err == nil {
			shutdown.Go(func() { wantError(t, q.Shutdown(t.Context()), nil) })
		}
	}
	wantError(t, rival.Release(), nil)
	shutdown.Wait()
	var queue struct{ Messages int }
	wantError(t, must(member.Client().Request(t.Context(), "GET", "queues/job", nil, nil)).Decode(&queue), nil)
	if queue.Messages != 0 {
		t.Error("the handler has failed")
	}
}

func TestHandlerPanicFailsOnlyCurrentAttempt(t *testing.T) {
	queue := quoratetest.Start(t).Client().Queue("jobs")
	handled := make(chan struct{})
	must(queue.Work(func(_ context.Context, message quorate.Message) error {
		if message.Attempt == 1 {
			panic("a bug")
		}
		close(handled)
		return nil
	}))
	must(queue.Send(t.Context(), nil))
	<-handled
}

func TestShutdownLeaksNoGoroutines(t *testing.T) {
	ctx := t.Context()
	q := quoratetest.Start(t).Client()
	must(q.Publish(ctx, "shop/prod", map[string]any{"size": 1}))
	must(quorate.Config[map[string]int](ctx, q, "shop/prod", nil))
	must(q.Group("g").Join(ctx, "one"))
	must(q.Queue("jobs").Work(func(context.Context, quorate.Message) error { return nil }))
	held := must(q.Lock(ctx, "x"))
	expired, cancel := context.WithCancel(ctx)
	cancel()
	wantError(t, q.Shutdown(expired), context.Canceled)
	wantError(t, held.Check(), quorate.ErrLost)
	for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		var stacks strings.Builder
		wantError(t, pprof.Lookup("goroutine").WriteTo(&stacks, 1), nil)
		if !strings.Contains(stacks.String(), "quorate/sdk/go.") {
			return
		}
		if time.Since(began) > time.Minute {
			t.Fatal(stacks.String())
		}
	}
}

func TestGroupMemberRejoinsAfterSessionLoss(t *testing.T) {
	q := quoratetest.Start(t).Client(quorate.WithTTL(6 * time.Second))
	group := q.Group("g")
	must(group.Join(t.Context(), "\xff"))
	session := must(group.Members(t.Context()))[0].Session
	must(q.Request(t.Context(), "DELETE", "sessions/"+session, nil, nil))
	for members, err := range group.Observe(t.Context()) {
		if len(must(members, err)) == 1 && members[0].Session != session && members[0].Value == "\xff" {
			return
		}
	}
}

func TestListReturnsAllKeysAcrossPagesIncludingFencedWrite(t *testing.T) {
	ctx := t.Context()
	q := quoratetest.Start(t).Client(quorate.WithNamespace("shop"))
	held := must(q.Locks(ctx, []string{`a "b"`, "c/%41"}))
	first, second := quorate.FencedBy(held.Get(`a "b"`)), quorate.FencedBy(held.Get("c/%41"))
	const count, batch = 1001, 125
	key := func(number int) []byte { return fmt.Appendf(nil, "key %04d", number) }
	must(q.KV().Put(ctx, string(key(0)), key(0), first, second, quorate.ExpireAfter(time.Hour)))
	for start := 1; start < count; start += batch {
		var puts []any
		for number := start; number < start+batch; number++ {
			puts = append(puts, map[string]any{"request_put": map[string][]byte{"key": key(number), "value": key(number)}})
		}
		must(q.Request(ctx, "POST", "/v3/kv/txn", map[string]any{"success": puts}, nil))
	}
	var entries []quorate.Entry
	for entry, err := range q.KV().List(ctx, "key") {
		entries = append(entries, must(entry, err))
	}
	if len(entries) != count {
		t.Fatalf("got %d keys", len(entries))
	}
	for number, entry := range entries {
		if want := string(key(number)); entry.Key != want || string(entry.Value) != want {
			t.Fatalf("got %s=%s, want %s", entry.Key, entry.Value, want)
		}
	}
}

func TestRequestSendsTextBodyUnchanged(t *testing.T) {
	q := quoratetest.Start(t).Client()
	must(q.Request(t.Context(), "PUT", "/v1/kv/a", "text", nil))
	if value := must(q.KV().Get(t.Context(), "a")).Value; string(value) != "text" {
		t.Errorf("got %q", value)
	}
}

func TestEmptyIdempotencyKeyIsRejected(t *testing.T) {
	q := quoratetest.Start(t).Client()
	_, err := q.Queue("jobs").Send(t.Context(), nil, quorate.IdempotencyKey(""))
	var problem *quorate.Problem
	if !errors.As(err, &problem) || problem.Status != http.StatusBadRequest {
		t.Errorf("got %v, want status 400", err)
	}
}

func TestPublishedDurationsRoundTrip(t *testing.T) {
	type pool struct{ Idle time.Duration }
	type shop struct {
		Timeout time.Duration
		Pools   [1]pool
	}
	want := shop{45 * time.Second, [1]pool{{250 * time.Microsecond}}}
	q := quoratetest.Start(t).Client()
	must(q.Publish(t.Context(), "shop/prod", map[string]any{"timeout": want.Timeout, "pools": want.Pools}))
	if got := must(quorate.Config[shop](t.Context(), q, "shop/prod", nil)).Values(); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRolloutReachesOnlyNamedCanary(t *testing.T) {
	ctx := t.Context()
	member := quoratetest.Start(t)
	q := member.Client()
	type shop struct{ Size int }
	subscribe := func(name string) quorate.Settings[shop] {
		client := member.Client(quorate.WithName(name))
		return must(quorate.Config[shop](ctx, client, "shop/prod", nil))
	}
	get := func(path string) string {
		return string(must(q.Request(ctx, "GET", "configs/shop/prod/"+path, nil, nil)).Body)
	}
	publish := func(plan quorate.RolloutPlan) (int64, error) {
		return q.Publish(ctx, "shop/prod", map[string]any{"size": 2}, quorate.Rollout(plan), quorate.ReleaseMessage("more"))
	}
	must(q.Publish(ctx, "shop/prod", map[string]any{"size": 1}))
	var problem *quorate.Problem
	if _, err := publish(quorate.RolloutPlan{}); !errors.As(err, &problem) || problem.Code != "no-clients" {
		t.Fatalf("got %v, want no-clients", err)
	}

	canary := subscribe("web-1")
	waitUntil(t, func() bool { return strings.Contains(get("clients"), "web-1") })
	must(publish(quorate.RolloutPlan{
		Canaries:          []string{"web-1"},
		Bake:              time.Hour,
		Timeout:           time.Minute,
		MaxFailurePercent: 5,
		AllowRestarts:     true,
	}))
	waitUntil(t, func() bool { return canary.Values().Size == 2 })
	if got := subscribe("web-10").Values().Size; got != 1 {
		t.Errorf("web-10 has size %d, want 1", got)
	}
	rollout := get("rollout")
	for _, want := range []string{`"bake":"3600s"`, `"timeout":"60s"`, `"max_failures":"5%"`, `"allow_restarts":true`} {
		if !strings.Contains(rollout, want) {
			t.Errorf("%s is missing from %s", want, rollout)
		}
	}
}

func TestHealthCheckIsCanceledByNewReleaseOrReportedFailureOrShutdown(t *testing.T) {
	ctx := t.Context()
	q := quoratetest.Start(t).Client()
	checks := make(chan context.Context, 1)
	hang := quorate.Health(func(ctx context.Context) error {
		checks <- ctx
		<-ctx.Done()
		return nil
	})
	publish := func(size int) { must(q.Publish(ctx, "shop/prod", map[string]any{"size": size})) }
	publish(1)
	settings := must(quorate.Config[map[string]int](ctx, q, "shop/prod", nil, hang))
	first := <-checks
	publish(2)
	second := <-checks
	wantError(t, first.Err(), context.Canceled)
	settings.ReportFailure(errors.New("broken"))
	wantError(t, second.Err(), context.Canceled)
	publish(3)
	third := <-checks
	wantError(t, q.Shutdown(ctx), nil)
	wantError(t, third.Err(), context.Canceled)
}
