package quorate

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
)

type release struct {
	Version int64 `json:"version"`
	// Revision tells us which of two copies is newer. We can't use Version for that, because it
	// goes down when a rollout is aborted.
	Revision  int64                      `json:"revision"`
	Values    map[string]json.RawMessage `json:"values"`
	Secrets   []string                   `json:"secrets"` // the secrets left out of Values
	Items     map[string]itemMetadata    `json:"items,omitempty"`
	InRollout bool                       `json:"in_rollout,omitempty"`
	isStale   bool                       // sent by a member without a quorum
}

type itemMetadata struct{ Secret bool }

// isAbsent reports whether the configuration has no release, in which case the application keeps
// its current values.
func (r release) isAbsent() bool { return r.Version == 0 }

// isLive reports whether the release is safe to cache. A release that is being rolled out may be
// withdrawn, and a stale one could be older than what another process has stored.
func (r release) isLive() bool { return !r.isStale && !r.InRollout }

// withoutSecrets returns the release as the cache stores it.
func (r release) withoutSecrets() release {
	public := release{Version: r.Version, Revision: r.Revision, Values: maps.Clone(r.Values), Secrets: slices.Clone(r.Secrets)}
	for name := range r.Values {
		if r.Items[name].Secret {
			delete(public.Values, name)
			public.Secrets = append(public.Secrets, name)
		}
	}
	return public
}

func (r release) isSameAs(other release) bool {
	return r.Version == other.Version && reflect.DeepEqual(r.Values, other.Values)
}
