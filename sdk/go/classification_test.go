package quorate

import (
	"encoding/json/v2"
	"net/http"
	"os"
	"strings"
	"testing"
)

var tableRequests = map[string]expectation{
	"call":   {hasRevision: true},
	"stream": {hasRevision: true, isStream: true},
	"other":  {},
}

type responseTable struct {
	Responses []struct {
		Name, Request, Body    string
		Status                 int
		Headers                map[string]string
		Result, Code, Mentions string
		Unknown                bool
	}
	Lines []struct{ Line, Result string }
}

func readResponseTable(t *testing.T) (table responseTable) {
	content, err := os.ReadFile("../tests/responses.json")
	if err == nil {
		err = json.Unmarshal(content, &table, json.MatchCaseInsensitiveNames(true), json.RejectUnknownMembers(true))
	}
	if err != nil || len(table.Responses) == 0 || len(table.Lines) == 0 {
		t.Fatalf("got %d responses, %d lines, and the error %v", len(table.Responses), len(table.Lines), err)
	}
	return table
}

func TestClassifyResponseMatchesSharedTable(t *testing.T) {
	for _, c := range readResponseTable(t).Responses {
		header := http.Header{}
		for name, value := range c.Headers {
			header.Set(name, value)
		}
		expected := named(t, tableRequests, c.Request)
		var body []byte
		if expected.needsBody(c.Status) {
			body = []byte(c.Body)
		}
		err := classifyResponse(expected, c.Status, header, body)
		if c.Result == "success" {
			if err != nil {
				t.Errorf("%s: got the error %v", c.Name, err)
			}
			continue
		}
		f, isFailure := err.(failure)
		if !isFailure || f.result != named(t, tableResults, c.Result) || f.isUnknown != c.Unknown ||
			problemIn(f).Code != c.Code || !strings.Contains(f.Error(), c.Mentions) {
			t.Errorf("%s: got result %d, unknown %v, and the error %v", c.Name, f.result, f.isUnknown, err)
		}
	}
}

func TestClassifyLineMatchesSharedTable(t *testing.T) {
	for _, c := range readResponseTable(t).Lines {
		event, err := classifyLine([]byte(c.Line))
		f, isFailure := err.(failure)
		var matches bool
		switch c.Result {
		case "heartbeat":
			matches = err == nil && event.Name == ""
		case "event":
			matches = err == nil && event.Name != ""
		default:
			matches = isFailure && f.result == named(t, tableResults, c.Result)
		}
		if !matches {
			t.Errorf("%q: got the event %q and the error %v, want %s", c.Line, event.Name, err, c.Result)
		}
	}
}
