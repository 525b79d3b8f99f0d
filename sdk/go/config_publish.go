package quorate

import (
	"context"
	"encoding/json"
	"time"
)

// A PublishOption changes [Client.Publish].
type PublishOption func(*releaseRequest)

type releaseRequest struct {
	Changes map[string]any `json:"changes"`
	Message string         `json:"message,omitempty"`
	Rollout *RolloutPlan   `json:"rollout,omitempty"`
}

// A RolloutPlan gives a release to more and more clients, while they apply it.
type RolloutPlan struct {
	Steps     []RolloutStep `json:"steps"`
	OnFailure string        `json:"on_failure,omitempty"` // "halt", the default, or "rollback"
}

// A RolloutStep adds a percentage of the clients, or those with certain [ClientLabels].
type RolloutStep struct {
	Percent     int               `json:"percent,omitempty"`
	Selector    map[string]string `json:"selector,omitempty"`
	MinAcks     int               `json:"min_acks,omitempty"` // 0 means nine in ten
	MaxFailures int               `json:"max_failures,omitempty"`
	Bake        time.Duration     `json:"-"` // how long MinAcks must hold
}

// MarshalJSON writes the form of the REST API.
func (s RolloutStep) MarshalJSON() ([]byte, error) {
	type fields RolloutStep
	return json.Marshal(struct {
		fields
		Bake string `json:"bake"`
	}{fields(s), formatDuration(s.Bake)})
}

// ReleaseMessage describes the release for people.
func ReleaseMessage(text string) PublishOption { return func(r *releaseRequest) { r.Message = text } }

// Rollout publishes in steps, instead of to all clients at once.
func Rollout(plan RolloutPlan) PublishOption { return func(r *releaseRequest) { r.Rollout = &plan } }

// Publish releases the live configuration with these changes, and returns the new version. A nil
// value deletes its item. A release that breaks the schema is a [*Problem].
func (c *Client) Publish(ctx context.Context, name string, changes map[string]any, options ...PublishOption) (int64, error) {
	if changes == nil {
		return 0, invalid("a release needs changes") // The members would publish the draft.
	}
	path, err := configPath(name)
	if err != nil {
		return 0, err
	}
	body := applyOptions(releaseRequest{Changes: changes}, options)
	var published struct{ Version int64 }
	err = c.call(ctx, request{method: "POST", path: path + "/releases", body: body}, &published)
	return published.Version, err
}
