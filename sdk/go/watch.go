package quorate

import (
	"context"
	"iter"
	"maps"
	"slices"
)

// Change is a put or a delete of a key.
type Change struct {
	Entry
	IsDeleted bool
}

// Watch yields every key under prefix, followed by each change in order. It terminates in the same
// way as [Client.Events].
//
// If history is compacted during an outage, Watch yields the deletions it missed and then every key
// again, so a mirror built from the changes stays correct.
func (kv *KV) Watch(ctx context.Context, prefix string) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		w := watcher{known: map[string]bool{}}
		watchStream(ctx, kv.client, request{path: "watch?encoding=base64&prefix=" + escape(prefix)}, w.decode)(yield)
	}
}

type watcher struct {
	known map[string]bool // keys that the consumer believes exist
	parts []Change
}

func (w *watcher) decode(event Event) ([]Change, error) {
	var data struct {
		Revision       int64
		Items, Changes []keyDocument
	}
	if err := decodeJSON(event.Data, &data); err != nil {
		return nil, err
	}
	for _, document := range append(data.Items, data.Changes...) {
		entry, err := document.entry()
		if err != nil {
			return nil, err
		}
		w.parts = append(w.parts, Change{Entry: entry, IsDeleted: document.Type == "delete"})
	}
	if event.Name == "part" {
		return nil, nil
	}
	changes := w.parts
	w.parts = nil
	if event.Name == "reset" {
		changes = append(w.missedDeletions(changes), changes...)
	}
	for i, change := range changes {
		if change.IsDeleted {
			changes[i].Revision = data.Revision
			delete(w.known, change.Key)
		} else {
			w.known[change.Key] = true
		}
	}
	return changes, nil
}

func (w *watcher) missedDeletions(snapshot []Change) (deletions []Change) {
	missing := maps.Clone(w.known)
	for _, existing := range snapshot {
		delete(missing, existing.Key)
	}
	for _, key := range slices.Sorted(maps.Keys(missing)) {
		deletions = append(deletions, Change{Entry: Entry{Key: key}, IsDeleted: true})
	}
	return deletions
}
