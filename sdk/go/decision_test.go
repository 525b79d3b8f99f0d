package quorate

import (
	"encoding/json"
	"os"
	"slices"
	"testing"
)

// These map the table's names to our values. Every move aborts long polls and streams, so "move"
// and "abandon" are the same thing.
var (
	tableKinds   = map[string]requestKind{"repeatable": repeatable, "unrepeatable": unrepeatable, "keepalive": keepalive}
	tablePhases  = map[string]phase{"pending": pending, "in-doubt": inDoubt, "open": streaming, "resuming": resuming}
	tableResults = map[string]result{
		"unauthorized": unauthorized, "rejected": rejected, "untrusted": untrusted, "throttled": throttled,
		"unavailable": unavailable, "broken": broken, "timeout": timedOut, "shed": shed, "closed": closed,
	}
	tableActions = map[string]action{"retry": tryAgain, "log-in": logInAgain, "report": reportAndRetry, "raise": raise, "give-up": giveUp}
	tableRoutes  = map[string]routing{"stay": stay, "detour": detour, "move": move, "abandon": move}
)

type decisionRow struct {
	Action, Route       string
	Kind, Phase, Result []string
	HasSession          []bool `json:"has_session"`
}

type decisionCase struct {
	kind, phase, result string
	hasSession          bool
}

func TestDecideMatchesSharedTable(t *testing.T) {
	file, err := os.Open("../tests/decisions.json")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	decoder := json.NewDecoder(file)
	decoder.DisallowUnknownFields()
	var table struct {
		Columns         decisionRow
		Actions, Routes []decisionRow
	}
	if err := decoder.Decode(&table); err != nil || len(table.Columns.cases()) == 0 {
		t.Fatalf("got the columns %v, and the error %v", table.Columns, err)
	}
	for _, c := range table.Columns.cases() {
		wantAction, wantRoute := c.rowIn(t, table.Actions).Action, c.rowIn(t, table.Routes).Route
		next, routing := decide(named(t, tableKinds, c.kind), named(t, tablePhases, c.phase), named(t, tableResults, c.result), c.hasSession)
		if next != named(t, tableActions, wantAction) || routing != named(t, tableRoutes, wantRoute) {
			t.Errorf("%+v: got action %d and routing %d, want %s and %s", c, next, routing, wantAction, wantRoute)
		}
	}
}

func (columns decisionRow) cases() (cases []decisionCase) {
	for _, kind := range columns.Kind {
		for _, phase := range columns.Phase {
			for _, result := range columns.Result {
				for _, hasSession := range columns.HasSession {
					cases = append(cases, decisionCase{kind, phase, result, hasSession})
				}
			}
		}
	}
	return cases
}

func (c decisionCase) rowIn(t *testing.T, rows []decisionRow) decisionRow {
	matches := slices.DeleteFunc(slices.Clone(rows), func(row decisionRow) bool {
		return !(allows(row.Kind, c.kind) && allows(row.Phase, c.phase) && allows(row.Result, c.result) && allows(row.HasSession, c.hasSession))
	})
	if len(matches) != 1 {
		t.Fatalf("%+v matches %d rows", c, len(matches))
	}
	return matches[0]
}

func allows[T comparable](values []T, value T) bool {
	return values == nil || slices.Contains(values, value)
}

func named[T any](t *testing.T, values map[string]T, name string) T {
	value, ok := values[name]
	if !ok {
		t.Fatalf("the table has the unknown value %q", name)
	}
	return value
}
