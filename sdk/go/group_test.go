package quorate

import (
	"slices"
	"testing"
)

func TestRosterAppliesChangesWithoutSharingItsList(t *testing.T) {
	steps := []struct {
		event, data string
		want        []string
	}{
		{"members", `{"members": [{"session": "a", "create_revision": 1, "value": "one"}]}`, []string{"one"}},
		{"joined", `{"session": "b", "create_revision": 2, "value": "/w==", "encoding": "base64"}`, []string{"one", "\xff"}},
		{"left", `{"session": "a", "create_revision": 9}`, []string{"one", "\xff"}},
		{"left", `{"session": "a", "create_revision": 1}`, []string{"\xff"}},
		{"members", `{"members": []}`, nil},
	}
	var r roster
	for _, step := range steps {
		lists, err := r.decode(Event{Name: step.event, Data: []byte(step.data)})
		if err != nil {
			t.Fatal(err)
		}
		if !slices.EqualFunc(lists[0], step.want, func(h Holder, value string) bool { return h.Value == value }) {
			t.Fatalf("after %s %s, got %+v", step.event, step.data, lists[0])
		}
		clear(lists[0]) // the application owns the list
	}
}
