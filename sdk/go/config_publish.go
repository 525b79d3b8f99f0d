package quorate

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// PublishOption is an option for [Client.Publish].
type PublishOption func(*releaseRequest)

type releaseRequest struct {
	Changes any          `json:"changes"`
	Message string       `json:"message,omitempty"`
	Rollout *RolloutPlan `json:"rollout,omitempty"`

	Secret       []string `json:"secret,omitempty"`
	AllowExposed bool     `json:"allow_exposed,omitempty"`
}

// RolloutPlan describes a rollout in two stages: first to the named canaries, and then to all
// clients. The release is rolled back if either stage fails. All of the fields are optional.
type RolloutPlan struct {
	// Canaries lists the clients in the first stage, either by name or by a prefix followed by "*".
	// Each entry must match a connected client. If the list is empty, the canary stage is skipped.
	Canaries []string
	// Bake is how long clients must run the release in each stage. Zero means one minute.
	Bake time.Duration
	// Timeout limits how long each stage may take. A stage fails after Timeout plus twice the Bake
	// time. Zero means ten minutes.
	Timeout time.Duration
	// MaxFailures is how many clients may fail without causing a rollback.
	MaxFailures int
	// MaxFailurePercent is the failure limit as a percentage of clients. If it's nonzero, it takes
	// the place of MaxFailures.
	MaxFailurePercent int
	// AllowRestarts lets a stage pass even if its clients are replaced during the bake. This is
	// useful for short-lived workers, but it also hides restarts caused by the release.
	AllowRestarts bool
}

// MarshalJSON encodes the plan in the REST API's format.
func (p RolloutPlan) MarshalJSON() ([]byte, error) {
	body := map[string]any{"max_failures": p.MaxFailures, "allow_restarts": p.AllowRestarts}
	if len(p.Canaries) != 0 {
		body["canaries"] = p.Canaries
	}
	if p.Bake != 0 {
		body["bake"] = formatDuration(p.Bake)
	}
	if p.Timeout != 0 {
		body["timeout"] = formatDuration(p.Timeout)
	}
	if p.MaxFailurePercent != 0 {
		body["max_failures"] = fmt.Sprintf("%d%%", p.MaxFailurePercent)
	}
	return json.Marshal(body)
}

// ReleaseMessage attaches a human-readable description to the release.
func ReleaseMessage(text string) PublishOption { return func(r *releaseRequest) { r.Message = text } }

// Rollout rolls the release out in stages instead of making it live immediately.
func Rollout(plan RolloutPlan) PublishOption { return func(r *releaseRequest) { r.Rollout = &plan } }

// SecretKeys stores the given keys of the changes as secrets.
func SecretKeys(keys ...string) PublishOption {
	return func(r *releaseRequest) { r.Secret = append(r.Secret, keys...) }
}

// AllowExposed lets a key become secret with a value that an earlier release shows. By default,
// that results in a [*Problem] with the code "secret-exposed".
func AllowExposed() PublishOption { return func(r *releaseRequest) { r.AllowExposed = true } }

// Publish creates a release by applying changes to the live configuration, and returns the new
// version. A nil value deletes an item. If the release violates the schema, Publish returns a
// [*Problem].
//
// Values are encoded with encoding/json, except that a [time.Duration] at any depth becomes a
// string such as "45s", which every SDK can read. A negative duration results in [ErrInvalid],
// as does NaN, invalid UTF-8, or an item that's a nil slice or map.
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
