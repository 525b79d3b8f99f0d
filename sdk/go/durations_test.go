package quorate_test

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	quorate "quorate/sdk/go"
	"quorate/sdk/go/quoratetest"
)

const longest = time.Duration(math.MaxInt64)

func TestLongestDurationsWork(t *testing.T) {
	ctx := t.Context()
	member := quoratetest.Start(t)
	q := member.Client(quorate.WithTimeout(longest),
		quorate.WithErrorHook(func(err error) { t.Error(err) }))
	get := func(path string) string { return string(must(q.Request(ctx, "GET", path, nil, nil)).Body) }

	rival := must(member.Client().Lock(ctx, "x"))
	acquired := make(chan quorate.Held)
	go func() { acquired <- must(q.Lock(ctx, "x", quorate.Wait(longest), quorate.HoldAtMost(longest))) }()
	waitUntil(t, func() bool { return strings.Contains(get("locks/x"), `"waiting":1`) })
	wantError(t, rival.Release(), nil)
	held := <-acquired
	wantError(t, must(q.Election("x").Campaign(ctx, "", quorate.Wait(longest))).Release(), nil)

	wantError(t, q.Barrier("x").ArriveAndWait(ctx, "a", 1, 1, longest), nil)
	wantError(t, q.Barrier("x").Wait(ctx, quorate.Wait(longest)), nil)
	get("barriers/x?wait=1s")

	handled := make(chan error)
	worker := must(q.Queue("jobs").Work(func(ctx context.Context, _ quorate.Message) error {
		handled <- ctx.Err()
		return nil
	}, quorate.HandlerTimeout(longest)))
	must(q.Queue("jobs").Send(ctx, nil))
	wantError(t, <-handled, nil)

	must(q.Publish(ctx, "shop/prod", map[string]any{"size": 1}))
	healthy := quorate.Health(func(context.Context) error { return nil })
	must(quorate.Config[map[string]int](ctx, q, "shop/prod", nil, quorate.ApplyTimeout(longest), healthy))
	waitUntil(t, func() bool { return strings.Contains(get("configs/shop/prod/clients"), `"status":"applied"`) })

	wantError(t, held.Release(), nil)
	drain, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	wantError(t, worker.Stop(drain), nil)
	wantError(t, q.Shutdown(drain), nil)
}

// Shortening these would make something happen earlier than the caller asked for.
func TestMemberRejectsLongestDurationsThatItEnforces(t *testing.T) {
	ctx := t.Context()
	member := quoratetest.Start(t)
	q := member.Client()
	errorOf := func(_ any, err error) error { return err }
	rollOut := func(plan quorate.RolloutPlan) error {
		return errorOf(q.Publish(ctx, "shop/prod", map[string]any{"size": 1}, quorate.Rollout(plan)))
	}
	for option, err := range map[string]error{
		"WithTTL":     errorOf(member.Client(quorate.WithTTL(longest)).Lock(ctx, "x")),
		"Delay":       errorOf(q.Queue("jobs").Send(ctx, nil, quorate.Delay(longest))),
		"ExpireAfter": errorOf(q.KV().Put(ctx, "x", nil, quorate.ExpireAfter(longest))),
		"BarrierTTL":  q.Barrier("x", quorate.BarrierTTL(longest)).Arrive(ctx, "a", 1),
		"Bake":        rollOut(quorate.RolloutPlan{Bake: longest}),
		"Timeout":     rollOut(quorate.RolloutPlan{Timeout: longest}),
		"wait":        errorOf(q.Request(ctx, "GET", "barriers/x?wait=2562047h", nil, nil)),
	} {
		problem, ok := errors.AsType[*quorate.Problem](err)
		if !ok || problem.Status != http.StatusBadRequest || !strings.Contains(problem.Detail, "must be") {
			t.Errorf("%s: got the error %v, want one that gives the limit", option, err)
		}
	}
}
