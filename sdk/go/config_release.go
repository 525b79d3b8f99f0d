package quorate

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
)

type release struct {
	Version int64 `json:"version"`
	// Revision orders two copies. The version cannot, because an aborted rollout lowers it.
	Revision int64                      `json:"revision"`
	Values   map[string]json.RawMessage `json:"values"`
	Secrets  []string                   `json:"secrets"` // those that Values lacks
	Items    map[string]itemMetadata    `json:"items,omitempty"`
	IsStale  bool                       `json:"stale,omitempty"`
	// isLive is true if it is known not to be that of an active rollout. A stream does not tell.
	isLive bool
}

type itemMetadata struct{ Secret bool }

// updated returns a copy with the data of an event "part" or "release".
func (r release) updated(data []byte) (release, error) {
	var event struct {
		Version, Revision int64
		Changes           []struct {
			itemMetadata
			Key   string
			Value json.RawMessage
		}
	}
	err := json.Unmarshal(data, &event)
	next := release{
		Version:  event.Version,
		Revision: event.Revision,
		Values:   map[string]json.RawMessage{},
		Secrets:  slices.Clone(r.Secrets),
		Items:    map[string]itemMetadata{},
	}
	maps.Copy(next.Values, r.Values)
	maps.Copy(next.Items, r.Items)
	for _, change := range event.Changes {
		delete(next.Values, change.Key)
		delete(next.Items, change.Key)
		next.Secrets = slices.DeleteFunc(next.Secrets, func(key string) bool { return key == change.Key })
		if change.Value != nil {
			next.Values[change.Key] = change.Value
			next.Items[change.Key] = change.itemMetadata
		} else if change.Secret {
			next.Secrets = append(next.Secrets, change.Key)
		}
	}
	return next, err
}

func (r release) isSameAs(other release) bool {
	return r.Version == other.Version && reflect.DeepEqual(r.Values, other.Values)
}
