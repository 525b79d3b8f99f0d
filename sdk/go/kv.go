package quorate

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"time"
)

// KV reads and writes keys. Keys are global to the store, rather than scoped to the client's
// namespace.
type KV struct{ client *Client }

// Entry is a key and its value.
type Entry struct {
	Key      string
	Value    []byte
	Revision int64 // when last modified; see [IfRevision]
}

// WriteOption is an option for [KV.Put] and [KV.Delete].
type WriteOption func(*request)

// IfRevision applies the write only if the key was last modified at the given revision. For a put,
// zero means that the key must not exist. If the condition isn't met, the write fails with a
// [*Problem] whose code is "version-conflict".
func IfRevision(revision int64) WriteOption {
	return func(r *request) {
		if revision == 0 {
			r.header.Set("If-None-Match", "*")
		} else {
			r.header.Set("If-Match", fmt.Sprintf(`"%d"`, revision))
		}
	}
}

// FencedBy applies the write only if the server finds that the lock or leadership is still held.
// Otherwise, the write fails with a [*Problem] whose code is "fencing-token-stale".
//
// Repeat the option to fence a write with up to 16 locks. Their names must be ASCII.
func FencedBy(held Fencer) WriteOption {
	return func(r *request) {
		if held == nil || held.Fence() == "" {
			r.err = invalid("only a plain lock or an election leadership can fence a write")
			return
		}
		r.header.Add("If-Lock", held.Fence())
	}
}

// ExpireAfter tells the server to delete the key after ttl, rounded up to whole seconds. It only
// applies to puts.
func ExpireAfter(ttl time.Duration) WriteOption {
	return func(r *request) { r.path += "?ttl=" + formatDuration(ttl) }
}

// KV returns the client's key-value API.
func (c *Client) KV() *KV { return &KV{c} }

// Get returns the entry for key, or nil if the key doesn't exist.
func (kv *KV) Get(ctx context.Context, key string) (*Entry, error) {
	r := resource{"kv-entries", key}.request("GET", "?encoding=base64", nil)
	var document keyDocument
	if err := kv.client.call(ctx, r, &document); problemIn(err).Code == "key-not-found" {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	entry, err := document.entry()
	if err != nil {
		return nil, err
	}
	return &entry, nil
}

// Put sets key to value and returns the revision of the write.
//
// If it returns [ErrOutcomeUnknown], the write may have been applied, or may still be applied
// later. The client doesn't resend it, because a duplicate could overwrite a later write from
// another client. Use [IfRevision] to retry safely.
func (kv *KV) Put(ctx context.Context, key string, value []byte, options ...WriteOption) (int64, error) {
	var document keyDocument
	err := kv.client.call(ctx, writeRequest("PUT", key, value, options), &document)
	return document.Revision, err
}

// Delete deletes key. It's not an error if the key doesn't exist. Errors are the same as for
// [KV.Put].
func (kv *KV) Delete(ctx context.Context, key string, options ...WriteOption) error {
	return kv.client.call(ctx, writeRequest("DELETE", key, nil, options), nil)
}

// List iterates over the keys that start with prefix, in byte order and as of a single revision. If
// it yields an error, that's the last item.
func (kv *KV) List(ctx context.Context, prefix string) iter.Seq2[Entry, error] {
	firstPage := "kv?encoding=base64&limit=1000&prefix=" + escape(prefix)
	return func(yield func(Entry, error) bool) {
		var page struct {
			Items []keyDocument `json:"items"`
			Next  string        `json:"next_page_token"`
		}
		for path := firstPage; ; {
			clear(page.Items) // or decoding would overwrite the values that we've yielded
			page.Items, page.Next = page.Items[:0], ""
			if err := kv.client.call(ctx, request{method: "GET", path: path}, &page); err != nil {
				yield(Entry{}, err)
				return
			}
			for _, item := range page.Items {
				if entry, err := item.entry(); !yield(entry, err) || err != nil {
					return
				}
			}
			if page.Next == "" {
				return
			}
			path = firstPage + "&page_token=" + escape(page.Next)
		}
	}
}

func writeRequest(method, key string, value []byte, options []WriteOption) request {
	r := resource{"kv", key}.request(method, "", value)
	r.header = http.Header{}
	r.kind = unrepeatable
	return applyOptions(r, options)
}

// keyDocument is how the REST API represents a key, or a change to a key, when it's fetched with
// encoding=base64.
type keyDocument struct {
	Type        string `json:"type"`
	Key         string `json:"key"`
	KeyEncoding string `json:"key_encoding"`
	Value       []byte `json:"value"`
	Revision    int64  `json:"mod_revision"`
}

func (d keyDocument) entry() (Entry, error) {
	key, err := decodeText(d.Key, d.KeyEncoding)
	return Entry{Key: key, Value: d.Value, Revision: d.Revision}, err
}
