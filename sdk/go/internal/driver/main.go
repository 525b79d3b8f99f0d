// Driver exposes this SDK to the shared test scenarios. The protocol is described in
// sdk/tests/README.md.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/propagation"

	quorate "quorate/sdk/go"
)

type seconds float64

func (s seconds) duration() time.Duration { return time.Duration(float64(s) * float64(time.Second)) }

type command struct {
	ID, Do                                     string
	Endpoints, Names, Secret                   []string
	Namespace, CA, User, Password, Traceparent string
	Name, Party, Reason, Mode, Method, Path    string
	Queue, Cron, Set, Cache, Gate              string
	Key, Prefix, Fence, Action                 string
	Limit, Permits, Count, Workers, Jobs       int
	Round                                      *int
	Secrets, Stubborn                          bool
	By, Due                                    int64
	Value, Body, Model, Health                 any
	Data                                       []byte
	Meta, Values                               map[string]any
	TTL, Timeout, Delay                        seconds
	Wait, Drain                                *seconds

	ApplyTimeout     seconds `json:"apply_timeout"`
	AllowExposed     bool    `json:"allow_exposed"`
	EndpointsInOrder *bool   `json:"endpoints_in_order"`
	HoldAtMost       seconds `json:"hold_at_most"`
	IdempotencyKey   *string `json:"idempotency_key"`
	IfRevision       *int64  `json:"if_revision"`
	MaxAttempts      int     `json:"max_attempts"`
	SessionDir       *string `json:"session_dir"`
	TimeZone         string  `json:"time_zone"`
	TokenFile        string  `json:"token_file"`
}

// call holds a command and whatever it created, for use by later commands with the same ID.
type call struct {
	command
	q      *quorate.Client
	ctx    context.Context
	cancel context.CancelFunc
	done   chan struct{}
	gate   chan struct{}
	finish sync.Once
	fence  *call

	held         atomic.Pointer[quorate.Handle]
	membership   quorate.Membership
	worker       quorate.Worker
	emitSettings func(kind string)
}

type fields map[string]any

var output = log.New(os.Stdout, "", 0)

func main() {
	var client *quorate.Client
	root := context.Background()
	calls := map[string]*call{}
	input := json.NewDecoder(os.Stdin)
	for {
		c := &call{q: client, done: make(chan struct{}), gate: make(chan struct{})}
		if err := input.Decode(&c.command); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if earlier := calls[c.ID]; earlier != nil {
			go func() { earlier.emitError(earlier.resume(c.command)) }()
		} else if c.Do == "open" {
			carrier := propagation.MapCarrier{"traceparent": c.Traceparent}
			root = propagation.TraceContext{}.Extract(context.Background(), carrier)
			c.emitError(c.open())
			client = c.q
		} else {
			c.ctx, c.cancel = context.WithCancel(root)
			c.fence = calls[c.Fence]
			calls[c.ID] = c
			go func() {
				defer close(c.done)
				c.emitError(commands[c.Do](c))
			}()
		}
	}
}

// resume runs a follow-up command that has this call's ID.
func (c *call) resume(next command) error {
	switch next.Do {
	case "finish":
		c.finish.Do(func() { close(c.gate) })
		return nil
	case "stop":
		c.stop(next)
		return c.reply(nil, "stopped", nil)
	case "cancel":
		c.cancel()
	}
	<-c.done
	switch next.Do {
	case "cancel":
		c.emit("cancelled", nil)
	case "check":
		return c.reply((*c.held.Load()).Check(), "holds", nil)
	case "release":
		if held := c.held.Load(); held != nil {
			return c.reply((*held).Release(), "released", nil)
		}
		c.membership.Leave()
		c.emit("released", nil)
	case "crash":
		c.crash()
	case "settings":
		c.emitSettings("settings")
	}
	return nil
}

func (c *call) stop(next command) {
	drain, cancel := next.drainContext()
	defer cancel()
	if c.Do != "run_election" {
		<-c.done
		_ = c.worker.Stop(drain) // stops even if the drain times out
		return
	}
	// An application stops Run by canceling its context, and then decides for itself how long to
	// wait.
	c.cancel()
	select {
	case <-c.done:
	case <-drain.Done():
	}
}

func (c *call) crash() {
	defer func() {
		if recover() == "crashed" {
			c.emit("closed", nil)
		}
	}()
	defer c.q.Close()
	panic("crashed")
}

// reply emits the event if err is nil, and returns err.
func (c *call) reply(err error, kind string, event fields) error {
	if err == nil {
		c.emit(kind, event)
	}
	return err
}

func (c *call) emit(kind string, event fields) {
	if event == nil {
		event = fields{}
	}
	event["id"] = c.ID
	event["is"] = kind
	event["at"] = time.Now().UnixMilli()
	line, err := json.Marshal(event)
	if err != nil {
		log.Fatal(err)
	}
	output.Printf("%s", line)
}

func (c *call) emitError(err error) {
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	event := fields{"error": errorName(err), "message": err.Error()}
	event["outcome_unknown"] = errors.Is(err, quorate.ErrOutcomeUnknown)
	if problem, ok := errors.AsType[*quorate.Problem](err); ok {
		event["code"] = problem.Code
		if problem.Holder != nil {
			event["holder"] = problem.Holder.Name
		}
	}
	c.emit("error", event)
}

func errorName(err error) string {
	switch {
	case errors.Is(err, quorate.ErrHeld):
		return "LockHeld"
	case errors.Is(err, quorate.ErrLost):
		return "LockLost"
	case errors.Is(err, quorate.ErrTimeout):
		return "Timeout"
	case errors.Is(err, quorate.ErrUnavailable):
		return "Unavailable"
	case errors.Is(err, quorate.ErrClosed):
		return "Closed"
	case errors.As(err, new(*quorate.Problem)):
		return "Problem"
	default:
		return "Invalid"
	}
}
