package quorate

import (
	"encoding/json"
	"math"
	"net/netip"
	"strings"
	"testing"
	"time"
)

type customTimeout struct{ Timeout time.Duration }

func (*customTimeout) MarshalJSON() ([]byte, error) { return []byte(`{"Timeout":7}`), nil }

func TestEncodeChangesWritesDurationsAsText(t *testing.T) {
	type embedded struct{ Idle, Shadowed time.Duration }
	type pool struct {
		*embedded
		Shadowed int
		Renamed  time.Duration `json:"wait,string"`
		Omitted  time.Duration `json:",omitempty"`
		Skipped  time.Duration `json:"-"`
		Size     int64         `json:",string"`
	}
	type collision struct {
		Waits  int
		Tagged []time.Duration `json:"Waits"`
	}
	second := time.Second
	for want, value := range map[string]any{
		`"45s"`:               45 * time.Second,
		`["0s","1h30m0s"]`:    [2]time.Duration{0, 90 * time.Minute},
		`["0.000001ms"]`:      []any{time.Nanosecond},
		`["1s",null]`:         []*time.Duration{&second, nil},
		`{"-1":"1s"}`:         map[int]time.Duration{-1: second},
		`{"1":"1s"}`:          map[uint]time.Duration{1: second},
		`{"1s":"1s"}`:         map[time.Duration]time.Duration{second: second},
		`{"::1":"1s"}`:        map[netip.Addr]time.Duration{netip.IPv6Loopback(): second},
		`[{"Timeout":7}]`:     []customTimeout{{second}},
		`{"Waits":["1s"]}`:    collision{1, []time.Duration{second}},
		`"AQ=="`:              []byte{1},
		`9223372036854775807`: int64(1<<63 - 1),
		`null`:                nil,

		`{"Shadowed":0,"Size":"0","wait":"0s"}`:             pool{},
		`{"Idle":"1s","Shadowed":2,"Size":"3","wait":"1s"}`: pool{&embedded{second, second}, 2, second, 0, -1, 3},
	} {
		tree, err := encodeChanges(map[string]any{"item": value})
		got, _ := json.Marshal(tree)
		if err != nil || string(got) != `{"item":`+want+`}` {
			t.Errorf("got %s, %v, want the item %s", got, err, want)
		}
	}
}

func TestEncodeChangesRejectsNegativeDurations(t *testing.T) {
	_, err := encodeChanges(map[string]any{"retries": []time.Duration{-time.Second}})
	if err == nil || !strings.Contains(err.Error(), "retries") {
		t.Errorf("got %v, want an error that names the item", err)
	}
}

func TestEncodeChangesGivesLargeFloatsAnExponent(t *testing.T) {
	tree, err := encodeChanges(map[string]any{"a": []any{1e20, float32(-1e19), 1e18}})
	got, _ := json.Marshal(tree)
	if want := `{"a":[1e+20,-1e+19,1000000000000000000]}`; err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

func TestEncodeChangesRejectsValuesThatJSONWouldAlter(t *testing.T) {
	for _, value := range []any{
		math.NaN(), []float64{math.Inf(1)}, []string(nil), map[string]int(nil), []string{"caf\xe9"},
	} {
		_, err := encodeChanges(map[string]any{"limits": value})
		if err == nil || !strings.Contains(err.Error(), "limits") {
			t.Errorf("%#v: got %v, want an error that names the item", value, err)
		}
	}
}
