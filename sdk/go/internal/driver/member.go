package main

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"quorate/sdk/go/quoratetest"
)

var (
	testMember *quoratetest.Member
	memberTest fakeTest
)

// fakeTest stands in for the test that owns the member. Failing it panics with a testFailure.
type fakeTest struct {
	testing.TB
	cleanups []func()
}

type testFailure struct{ error }

func (*fakeTest) Helper()                  {}
func (*fakeTest) Context() context.Context { return context.Background() }
func (t *fakeTest) Cleanup(cleanup func()) { t.cleanups = append(t.cleanups, cleanup) }

func (*fakeTest) Fatalf(format string, args ...any) {
	panic(testFailure{fmt.Errorf(format, args...)})
}

func catchFailure(err *error) {
	if value := recover(); value != nil {
		failure, ok := value.(testFailure)
		if !ok {
			panic(value)
		}
		*err = failure
	}
}

func (c *call) startMember() (err error) {
	defer catchFailure(&err)
	testMember = quoratetest.Start(&memberTest)
	return c.reply(nil, "member", fields{"url": testMember.URL})
}

func (c *call) actOnMember() (err error) {
	defer catchFailure(&err)
	switch c.Action {
	case "lose_lock":
		testMember.LoseLock(c.q, c.Name)
	case "lose_leadership":
		testMember.LoseLeadership(c.q, c.Name)
	case "fire_tick":
		if c.Due == 0 {
			testMember.FireTick(c.q, c.Name)
		} else {
			testMember.FireTickAt(c.q, c.Name, time.Unix(c.Due, 0).In(time.FixedZone("", 7200)))
		}
	case "start_outage":
		testMember.StartOutage()
	case "end_outage":
		testMember.EndOutage()
	case "close":
		for _, cleanup := range slices.Backward(memberTest.cleanups) {
			cleanup()
		}
	}
	return c.reply(nil, "done", nil)
}
