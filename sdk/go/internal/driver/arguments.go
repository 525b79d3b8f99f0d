package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"strings"
	"time"

	quorate "quorate/sdk/go"
)

var (
	errRejected = errors.New("refused")
	errSick     = errors.New("sick")
)

func (c *call) open() (err error) {
	options := []quorate.Option{
		quorate.WithStateHook(func(state quorate.State) { c.emit("state", fields{"state": state}) }),
	}
	if c.Namespace != "" {
		options = append(options, quorate.WithNamespace(c.Namespace))
	}
	if c.Name != "" {
		options = append(options, quorate.WithName(c.Name))
	}
	if c.EndpointsInOrder != nil {
		options = append(options, quorate.WithEndpointsInOrder(*c.EndpointsInOrder))
	}
	if c.User != "" {
		options = append(options, quorate.WithPassword(c.User, c.Password))
	}
	if c.CA != "" {
		options = append(options, quorate.WithCAFile(c.CA))
	}
	if c.SessionDir != nil {
		options = append(options, quorate.WithSessionDir(*c.SessionDir))
	}
	if c.TTL != 0 {
		options = append(options, quorate.WithTTL(c.TTL.duration()))
	}
	if c.Timeout != 0 {
		options = append(options, quorate.WithTimeout(c.Timeout.duration()))
	}
	if c.TokenFile != "" {
		options = append(options, quorate.WithToken(func(context.Context) (string, error) {
			token, err := os.ReadFile(c.TokenFile)
			return string(token), err
		}))
	}
	if testMember != nil {
		defer catchFailure(&err)
		c.q = testMember.Client(options...)
	} else {
		c.q, err = quorate.New(append(options, quorate.WithEndpoints(c.Endpoints...))...)
	}
	return c.reply(err, "open", nil)
}

func (c *call) waits() []quorate.Wait {
	if c.Wait == nil {
		return nil
	}
	return []quorate.Wait{quorate.Wait(c.Wait.duration())}
}

func (c *call) barrier() *quorate.Barrier {
	if c.TTL == 0 {
		return c.q.Barrier(c.Name)
	}
	return c.q.Barrier(c.Name, quorate.BarrierTTL(c.TTL.duration()))
}

func (c *call) lockOptions() []quorate.LockOption {
	options := []quorate.LockOption{quorate.Meta(c.Meta), quorate.HoldAtMost(c.HoldAtMost.duration())}
	for _, wait := range c.waits() {
		options = append(options, wait)
	}
	return options
}

func (c *call) hold(held quorate.Held, err error) error {
	if err != nil {
		return err
	}
	return c.keep(held, fields{"token": held.Token()})
}

func (c *call) keep(held quorate.Handle, event fields) error {
	c.held.Store(&held)
	c.emit("held", event)
	context.AfterFunc(held.Context(), func() {
		if errors.Is(context.Cause(held.Context()), quorate.ErrLost) {
			c.emit("lost", nil)
		}
	})
	return nil
}

func leaderFields(leader *quorate.Holder) fields {
	if leader == nil {
		return fields{"value": nil}
	}
	return fields{"value": leader.Value, "name": leader.Name, "token": leader.Token}
}

func (c *call) runOptions() []quorate.RunOption {
	path, hasHealth := c.Health.(string)
	if !hasHealth {
		return nil
	}
	// The check ignores its context, like one that is really stuck.
	return []quorate.RunOption{quorate.Health(func(context.Context) error {
		for {
			content, err := os.ReadFile(path)
			if err != nil {
				return nil
			}
			if !strings.Contains(string(content), "hang") {
				return errSick
			}
			time.Sleep(20 * time.Millisecond)
		}
	})}
}

func (c *call) workOptions() []quorate.WorkOption {
	options := []quorate.WorkOption{
		quorate.Workers(max(c.Workers, 1)),
		quorate.HandlerTimeout(c.Timeout.duration()),
		quorate.OnError(func(err error) { c.emit("on_error", fields{"message": err.Error()}) }),
	}
	if c.MaxAttempts != 0 {
		options = append(options, quorate.MaxAttempts(c.MaxAttempts))
	}
	if c.TimeZone != "" {
		options = append(options, quorate.TimeZone(c.TimeZone))
	}
	return options
}

func (c *call) handle(ctx context.Context, message quorate.Message) error {
	c.emit("message", fields{"data": message.Value, "attempt": message.Attempt, "token": message.Token})
	if c.Mode == "fail" || c.Mode == "fail-first" && message.Attempt == 1 {
		return errRejected
	}
	if c.Mode != "gate" && c.Mode != "stubborn" {
		return nil
	}
	select {
	case <-c.gate:
		return nil
	case <-ctx.Done():
		if c.Mode == "stubborn" {
			c.workOn()
			c.emit("aborted", nil)
			return nil
		}
		c.emit("aborted", nil)
		return ctx.Err()
	}
}

// workOn simulates a stubborn function that keeps working after it's told to stop.
func (c *call) workOn() {
	c.emit("told", nil)
	<-c.gate
}

func (c command) drainContext() (context.Context, context.CancelFunc) {
	drain := 15 * time.Second
	if c.Drain != nil {
		drain = c.Drain.duration()
	}
	return context.WithTimeout(context.Background(), drain)
}

func (c *call) configOptions() []quorate.ConfigOption {
	options := []quorate.ConfigOption{quorate.Cache(c.Cache)}
	if c.Secrets {
		options = append(options, quorate.Secrets())
	}
	if c.ApplyTimeout != 0 {
		options = append(options, quorate.ApplyTimeout(c.ApplyTimeout.duration()))
	}
	if c.Health == true {
		options = append(options, quorate.Health(func(context.Context) error {
			if c.hasGateFile() {
				return errSick
			}
			return nil
		}))
	}
	return options
}

func (c *call) hasGateFile() bool {
	_, err := os.Stat(c.Gate)
	return err == nil
}

func (c *call) apply(values fields) error {
	if values["block"] == true {
		c.emit("blocked", nil)
		for c.hasGateFile() {
			time.Sleep(20 * time.Millisecond)
		}
	}
	if values["refuse"] != true {
		return c.reply(nil, "applied", fields{"values": values})
	}
	if password, isSet := values["password"]; isSet {
		return fmt.Errorf("%w %v", errRejected, password)
	}
	return errRejected
}

func watchConfig[T any](c *call, show func(T) fields) error {
	apply := func(values T) error { return c.apply(show(values)) }
	settings, err := quorate.Config(c.ctx, c.q, c.Set, apply, c.configOptions()...)
	if err != nil {
		return err
	}
	c.emitSettings = func(kind string) {
		c.emit(kind, fields{"stale": settings.IsStale(), "version": settings.Version(), "values": show(settings.Values())})
	}
	c.emitSettings("ready")
	return nil
}

func memberFields(members []quorate.Holder) fields {
	values := []string{}
	for _, member := range members {
		values = append(values, member.Value)
	}
	return fields{"values": values}
}

func emitEach[T any](c *call, kind string, items iter.Seq2[T, error], show func(T) fields) error {
	for item, err := range items {
		if err != nil {
			return err
		}
		c.emit(kind, show(item))
	}
	return nil
}
