package quorate

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// A PublishOption changes [Client.Publish].
type PublishOption func(*releaseRequest)

type releaseRequest struct {
	Changes any          `json:"changes"`
	Message string       `json:"message,omitempty"`
	Rollout *RolloutPlan `json:"rollout,omitempty"`
}

// A RolloutPlan gives a release to more and more clients, while they apply it.
type RolloutPlan struct {
	Steps []RolloutStep `json:"steps"`
	// AllowRestarts lets a step pass although its clients are replaced during the bake. Set it for
	// workers that are recycled that often. A rollout then cannot see restarts that its release causes.
	AllowRestarts bool `json:"allow_restarts,omitempty"`
}

// A RolloutStep adds a percentage of the clients, or those with certain [ClientLabels].
type RolloutStep struct {
	Percent           int               `json:"percent,omitempty"`
	Selector          map[string]string `json:"selector,omitempty"`
	MinAcks           int               `json:"min_acks,omitempty"` // 0 means nine in ten
	MaxFailures       int               `json:"-"`
	MaxFailurePercent int               `json:"-"` // replaces MaxFailures unless it is 0
	Bake              time.Duration     `json:"-"` // how long MinAcks must hold; 0 means 60 s
	Timeout           time.Duration     `json:"-"` // the step fails after this plus twice the Bake; 0 means 10 minutes
}

// MarshalJSON writes the form of the REST API.
func (s RolloutStep) MarshalJSON() ([]byte, error) {
	type fields RolloutStep
	step := struct {
		fields
		MaxFailures any    `json:"max_failures"`
		Bake        string `json:"bake,omitempty"`
		Timeout     string `json:"timeout,omitempty"`
	}{fields: fields(s), MaxFailures: s.MaxFailures}
	if s.MaxFailurePercent != 0 {
		step.MaxFailures = fmt.Sprintf("%d%%", s.MaxFailurePercent)
	}
	if s.Bake != 0 {
		step.Bake = formatDuration(s.Bake)
	}
	if s.Timeout != 0 {
		step.Timeout = formatDuration(s.Timeout)
	}
	return json.Marshal(step)
}

// ReleaseMessage describes the release for people.
func ReleaseMessage(text string) PublishOption { return func(r *releaseRequest) { r.Message = text } }

// Rollout publishes in steps, instead of to all clients at once.
func Rollout(plan RolloutPlan) PublishOption { return func(r *releaseRequest) { r.Rollout = &plan } }

// Publish releases the live configuration with these changes, and returns the new version. A nil
// value deletes its item. A release that breaks the schema is a [*Problem].
//
// Values are encoded with encoding/json, except that a [time.Duration] at any depth becomes text
// such as "45s", which every SDK can read back. A negative duration is [ErrInvalid].
func (c *Client) Publish(ctx context.Context, name string, changes map[string]any, options ...PublishOption) (int64, error) {
	path, err := configPath(name)
	if err != nil {
		return 0, err
	}
	encoded, err := encodeChanges(changes)
	if err != nil {
		return 0, invalid("%v", err)
	}
	body := applyOptions(releaseRequest{Changes: encoded}, options)
	var published struct{ Version int64 }
	err = c.call(ctx, request{method: "POST", path: path + "/releases", body: body}, &published)
	return published.Version, err
}
