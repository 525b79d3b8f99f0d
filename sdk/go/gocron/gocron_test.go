package gocron_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	quorate "quorate/sdk/go"
	adapter "quorate/sdk/go/gocron"
)

// startReplicas starts three schedulers with the same job. The channel gets the number of each replica that runs it.
func startReplicas(t *testing.T, option func(*quorate.Client) gocron.SchedulerOption, job func(replica int) gocron.JobDefinition, listeners ...gocron.EventListener) ([]*quorate.Client, chan int) {
	if os.Getenv("QUORATE") == "" {
		t.Skip("QUORATE names no member")
	}
	clients, runs, name := []*quorate.Client{}, make(chan int, 1000), fmt.Sprint(t.Name(), time.Now().UnixNano())
	for replica := range 3 {
		q := quorate.New()
		scheduler, err := gocron.NewScheduler(option(q))
		if err != nil {
			t.Fatal(err)
		}
		task := gocron.NewTask(func() { runs <- replica })
		if _, err := scheduler.NewJob(job(replica), task, gocron.WithName(name), gocron.WithEventListeners(listeners...)); err != nil {
			t.Fatal(err)
		}
		scheduler.Start()
		t.Cleanup(func() {
			_ = scheduler.Shutdown()
			_ = q.Close()
		})
		clients = append(clients, q)
	}
	return clients, runs
}

func TestLockerLetsOneReplicaRunAJob(t *testing.T) {
	option := func(q *quorate.Client) gocron.SchedulerOption {
		return gocron.WithDistributedLocker(adapter.NewLocker(q))
	}
	due := time.Now().Add(5 * time.Second) // gocron refuses a time that has passed.
	skips := make(chan struct{}, 3)
	_, runs := startReplicas(t, option, func(replica int) gocron.JobDefinition {
		clock := time.Duration(replica) * 500 * time.Millisecond // The clocks of the others are late.
		return gocron.OneTimeJob(gocron.OneTimeJobStartDateTime(due.Add(clock)))
	}, gocron.AfterLockError(func(uuid.UUID, string, error) { skips <- struct{}{} }))
	count := 0
	for range 3 {
		select {
		case <-runs:
			count++
		case <-skips:
		}
	}
	if count != 1 {
		t.Errorf("the job ran %d times", count)
	}
}

func TestElectorLetsTheLeaderRunJobs(t *testing.T) {
	option := func(q *quorate.Client) gocron.SchedulerOption {
		return gocron.WithDistributedElector(adapter.NewElector(q, t.Name()+time.Now().Format(time.Kitchen)))
	}
	clients, runs := startReplicas(t, option, func(int) gocron.JobDefinition { return gocron.DurationJob(50 * time.Millisecond) })
	leader := <-runs
	for range 10 {
		if replica := <-runs; replica != leader {
			t.Fatalf("the replicas %d and %d both run jobs", leader, replica)
		}
	}
	if err := clients[leader].Close(); err != nil {
		t.Error(err)
	}
	next := leader
	for next == leader { // One run may have begun before.
		next = <-runs
	}
	for range 10 {
		if replica := <-runs; replica != next {
			t.Fatalf("the replicas %d and %d both run jobs", next, replica)
		}
	}
}
