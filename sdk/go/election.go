package quorate

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"iter"
	"time"
)

// betweenTerms keeps us from flooding the cluster with requests if the leader function returns
// immediately.
const betweenTerms = time.Second

// Holder describes a lock holder, an election leader, or a group member.
type Holder struct {
	ID      string // claim or candidacy ID; empty for a group member
	Session string
	Name    string    // see [WithName]
	Value   string    // set for leaders and group members
	Token   int64     // set for lock holders and leaders
	Since   time.Time // zero if unknown
}

// UnmarshalJSON decodes a holder from the REST API's format.
func (h *Holder) UnmarshalJSON(data []byte) (err error) {
	var document holderDocument
	if err = json.Unmarshal(data, &document); err == nil {
		*h, err = document.holder()
	}
	return err
}

// holderDocument is how the REST API represents a [Holder].
type holderDocument struct {
	holderFields
	Encoding       string
	CreateRevision int64 `json:"create_revision"`
}

// holderFields is a [Holder] without its decoder.
type holderFields Holder

func (d holderDocument) holder() (h Holder, err error) {
	h = Holder(d.holderFields)
	h.Value, err = decodeText(d.Value, d.Encoding)
	return h, err
}

// valueBody encodes a value as base64, which preserves any non-UTF-8 bytes that JSON would replace.
func valueBody(value string) object {
	return object{"value": base64.StdEncoding.EncodeToString([]byte(value)), "encoding": "base64"}
}

// Election chooses a single leader, which any client can discover.
type Election remote

// Election returns a handle to the named election.
func (c *Client) Election(name string) *Election { return &Election{c, resource{"elections", name}} }

// Campaign waits to become the leader for a single term. The value is visible to other clients, so
// you can use it to share the leader's address, for example. Call [Handle.Release] to resign. If
// another client is still the leader when the [Wait] elapses, Campaign returns [ErrHeld].
//
// The term's context is also canceled when shutdown starts, at which point the leader should stop
// working and release the term.
func (e *Election) Campaign(ctx context.Context, value string, wait ...Wait) (Held, error) {
	spec := claimSpec{resource: e.resource, body: valueBody(value), scope: e.client.intake}
	return e.client.acquire(ctx, spec, lockOptions{limit: limitOf(wait...)})
}

// RunOption is an option for [Election.Run]. The only one is [Health].
type RunOption interface{ applyToRun(*runOptions) }

type runOptions struct{ health Health }

// Run campaigns repeatedly and calls lead for each term it wins. Errors, including those from lead,
// are reported and retried. Run returns ctx's cause once ctx is done, or nil if the client shuts
// down.
//
// The lead function must return when its context is done, which happens when the leadership is
// lost, ctx is done, or shutdown starts. Until lead returns, the client doesn't resign and Run
// doesn't return. If lead takes more than a third of the TTL to return, the delay is logged.
//
// Pass [Health] so that a hung leader gets replaced. The check runs throughout each term, and its
// calls never overlap. Once its tolerance is used up, the client reports the failure and ends the
// term as [HoldAtMost] would, resigning after a third of the TTL even if lead is still running. It
// campaigns again when lead has returned and a new call has passed.
func (e *Election) Run(ctx context.Context, value string, lead func(context.Context, Held) error, options ...RunOption) error {
	if err := cmp.Or(e.resource.validate(), context.Cause(e.client.intake)); err != nil {
		return err
	}
	e.client.work.begin()
	defer e.client.work.end()
	running, cancel := bind(ctx, e.client.intake)
	defer cancel()
	var o runOptions
	for _, option := range options {
		option.applyToRun(&o)
	}
	report := e.client.observer.reporter(e.resource.String())
	health := &leaderHealth{check: o.health, calling: make(permits, 1), report: report}
	runTerm := func() error {
		health.awaitIdle(running)
		spec := claimSpec{resource: e.resource, body: valueBody(value), scope: running}
		term, err := e.client.acquire(running, spec, lockOptions{})
		if errors.Is(err, ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		return health.during(running, term.(held), func() (err error) {
			defer func() { err = cmp.Or(term.Release(), err) }()
			return lead(term.Context(), term)
		})
	}
	for running.Err() == nil {
		retry(running, report, runTerm)
		sleep(running, betweenTerms, nil)
	}
	return context.Cause(ctx)
}

// Leader returns the current leader, or nil if there isn't one.
func (e *Election) Leader(ctx context.Context) (*Holder, error) {
	var state struct{ Leader *Holder }
	err := e.client.call(ctx, e.resource.request("GET", "", nil), &state)
	return state.Leader, err
}

// Observe yields the current leader, or nil if there isn't one, and then yields again on every
// change. It stops under the same conditions as [Client.Events].
func (e *Election) Observe(ctx context.Context) iter.Seq2[*Holder, error] {
	return watchStream(ctx, e.client, e.resource.request("GET", "/events", nil), func(event Event) ([]*Holder, error) {
		switch event.Name {
		case "no-leader":
			return []*Holder{nil}, nil
		case "leader", "proclaimed":
			leader := &Holder{}
			return []*Holder{leader}, json.Unmarshal(event.Data, leader)
		}
		return nil, nil
	})
}
