// Package gocron makes schedulers of [github.com/go-co-op/gocron/v2] agree, so that each job runs
// once for all replicas in the client's namespace.
//
//	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(quorategocron.NewLocker(q)))
//
// Shut the scheduler down before the client. New code can use [quorate.Client.Every] instead,
// which does not depend on the clocks of the replicas.
package gocron

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	quorate "quorate/sdk/go"
)

const maxClockSkew = 5 * time.Second

type locker struct{ client *quorate.Client }

// NewLocker returns a locker for [gocron.WithDistributedLocker]. A replica skips a job whose lock
// another one has. The lock stays for at least five seconds, or a replica with a late clock would
// run a short job again. So jobs that run more often need [NewElector].
func NewLocker(client *quorate.Client) gocron.Locker { return locker{client} }

func (l locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	held, err := l.client.Lock(ctx, "cron/"+job, quorate.Wait(0))
	if err != nil {
		return nil, err
	}
	return lock{held, time.Now().Add(maxClockSkew)}, nil
}

type lock struct {
	held  quorate.Held
	until time.Time
}

func (l lock) Unlock(context.Context) error {
	err := l.held.Check()
	// The job is over, so a later loss does not concern it.
	time.AfterFunc(time.Until(l.until), func() { _ = l.held.Release() })
	return err
}

type elector struct {
	check atomic.Value // a func() error
}

// NewElector returns an elector for [gocron.WithDistributedElector]. Only the leader runs jobs.
// It campaigns until the client shuts down, also after errors, which the client reports.
func NewElector(client *quorate.Client, election string) gocron.Elector {
	e := &elector{}
	e.check.Store(func() error { return quorate.ErrHeld })
	go func() {
		if err := client.Election(election).Run(context.Background(), "", e.lead); err != nil {
			e.check.Store(func() error { return err })
		}
	}()
	return e
}

func (e *elector) IsLeader(context.Context) error {
	check := e.check.Load().(func() error)
	return check()
}

func (e *elector) lead(ctx context.Context, term quorate.Held) error {
	e.check.Store(term.Check)
	<-ctx.Done()
	return nil
}
