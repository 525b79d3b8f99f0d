package quorate

import (
	"encoding/base64"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"net/url"
	"path"
	"strings"
	"time"
)

// singlePass has the rules of encoding/json, except that it doesn't validate the whole input before
// it starts to decode.
var singlePass = jsonv2.JoinOptions(json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))

// object is a JSON request body.
type object map[string]any

// remote pairs a resource with its client. Most recipes don't need anything else.
type remote struct {
	client   *Client
	resource resource
}

// resource is a named object in the client's namespace, such as a lock or a queue.
type resource struct {
	kind string // REST collection, such as "locks"
	name string
}

func (r resource) String() string { return r.kind + "/" + r.name }

// UnmarshalText parses a path such as /v1/ns/shop/locks/stock.
func (r *resource) UnmarshalText(text []byte) (err error) {
	collection, name := path.Split(string(text))
	r.kind = path.Base(collection)
	r.name, err = url.PathUnescape(name)
	return err
}

func (r resource) validate() error {
	if r.name == "" {
		return invalid("resource name must not be empty (%s)", r.kind)
	}
	return nil
}

func (r resource) request(method, suffix string, body any) request {
	target := r.kind + "/" + escape(r.name) + suffix
	return request{method: method, path: target, body: body, err: r.validate()}
}

func (r resource) isElection() bool { return r.kind == "elections" }

// claimRequest builds a request for a claim, or for a candidacy if r is an election.
func (r resource) claimRequest(method, id string, body any) request {
	if r.isElection() {
		return r.request(method, "/candidates/"+id, body)
	}
	return r.request(method, "/claims/"+id, body)
}

// escape encodes every reserved character, so the result is safe in both paths and queries.
func escape(text string) string {
	return strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
}

// displayString encodes arbitrary text so that it's safe to send in a header.
func displayString(text string) string { return `%"` + escape(text) + `"` }

// formatDuration formats d, rounding up to whole milliseconds.
func formatDuration(d time.Duration) string {
	milliseconds := d.Milliseconds()
	if d%time.Millisecond > 0 {
		milliseconds++
	}
	return fmt.Sprintf("%dms", milliseconds)
}

// decodeJSON decodes what a member sent into one of our own types. The application's types go
// through [json.Unmarshal], whose errors it may inspect.
func decodeJSON(data []byte, result any) error {
	return unexpected(jsonv2.Unmarshal(data, result, singlePass))
}

func unexpected(decodingErr error) error {
	if decodingErr == nil {
		return nil
	}
	return fmt.Errorf("quorate: unexpected response: %w", decodingErr)
}

// decodeText undoes the encoding that a member applies to text that may not be UTF-8.
func decodeText(text, encoding string) (string, error) {
	if encoding != "base64" {
		return text, nil
	}
	decoded, err := base64.StdEncoding.DecodeString(text)
	return string(decoded), unexpected(err)
}
