package quorate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	streamType  = "application/x-ndjson"
	problemType = "application/problem+json"
)

var errGoaway = failure{error: errors.New("the member asked the client to reconnect (goaway)"), result: unavailable}

// expectation describes how a member's successful response to a request looks. A proxy may answer
// anything with a 200, so the status alone proves nothing.
type expectation struct {
	path        string // for error messages
	hasRevision bool   // true under /v1
	isStream    bool
	hasToken    bool // true for a login
}

// needsBody reports whether [classifyResponse] looks at the body of a response with this status.
func (e expectation) needsBody(status int) bool { return e.hasToken || !isSuccess(status) }

// classifyResponse returns nil if an attempt succeeded, and a [failure] otherwise. The test cases
// are in sdk/tests/responses.json.
func classifyResponse(expected expectation, status int, header http.Header, body []byte) error {
	switch {
	case !isSuccess(status):
		return classifyError(status, header, body)
	case expected.hasRevision && !hasRevision(header):
		return notFromMember(status, "a valid Revision header (check that no proxy strips it)")
	case expected.hasToken && !hasToken(body):
		return notFromMember(status, "an access token")
	case expected.isStream && !hasType(header, streamType):
		return failure{error: invalid("%s is not an event stream", expected.path), result: rejected}
	default:
		return nil
	}
}

// classifyLine returns the event in a stream's line, or a [failure] that ends the connection. A
// heartbeat is an event with an empty name.
func classifyLine(line []byte) (event Event, err error) {
	switch {
	case len(bytes.TrimSpace(line)) == 0:
		return Event{}, nil
	case decodeJSON(line, &event) != nil || event.Name == "":
		err := fmt.Errorf("the stream has a line that isn't an event: %.200q", line)
		return Event{}, failure{error: err, result: broken, isUnknown: true}
	case event.Name == "goaway":
		return Event{}, errGoaway
	default:
		return event, nil
	}
}

// classifyError classifies an error response from a member or a proxy.
func classifyError(status int, header http.Header, body []byte) failure {
	var document struct {
		Problem
		Retryable      bool
		RetryAfter     string `json:"retry_after"`
		Outcome        string
		CreateRevision int64 `json:"create_revision"`
	}
	isProblem := hasType(header, problemType) && json.Unmarshal(body, &document) == nil && document.Code != ""
	document.createRevision = document.CreateRevision
	f := failure{error: &document.Problem, result: rejected}
	if !isProblem {
		f.error = &Problem{Status: status, Detail: fmt.Sprintf("%.200s", body)}
	}
	switch {
	case !isProblem && (status >= 500 || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests):
		f.result, f.isUnknown = broken, true
	case isProblem && (document.Retryable || document.Outcome == "unknown"):
		f.result, f.isUnknown = throttled, document.Outcome == "unknown"
		if status >= 500 {
			f.result = unavailable
		}
		f.retryAfter, _ = time.ParseDuration(document.RetryAfter) // the field is optional
	case status == http.StatusUnauthorized:
		f.result = unauthorized
	}
	return f
}

func notFromMember(status int, missing string) failure {
	err := fmt.Errorf("a response with status %d doesn't appear to come from a member: it lacks %s", status, missing)
	return failure{error: err, result: broken, isUnknown: true}
}

func isSuccess(status int) bool { return status/100 == 2 || status == http.StatusNotModified }

func hasRevision(header http.Header) bool {
	_, err := strconv.ParseUint(header.Get("Revision"), 10, 64)
	return err == nil
}

func hasToken(body []byte) bool {
	var login loginResponse
	return decodeJSON(body, &login) == nil && login.Token != ""
}

func hasType(header http.Header, mediaType string) bool {
	actual, _, _ := strings.Cut(header.Get("Content-Type"), ";")
	return strings.EqualFold(strings.TrimSpace(actual), mediaType)
}
