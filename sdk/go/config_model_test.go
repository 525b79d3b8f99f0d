package quorate

import (
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestModelRejectsMissingRequiredFields(t *testing.T) {
	type common struct{ PoolSize int }
	type shop struct {
		common
		Motto    string `json:"greeting,omitempty"`
		Database *struct{ MaxIdle int }
	}
	for document, want := range map[string]string{
		`{"values": {"pool.size": 4}}`:                              "",
		`{"values": {"pool_size": 4, "database": {"max-idle": 1}}}`: "",
		`{"values": {}}`:                                        "PoolSize",
		`{"values": {"pool.size": null}}`:                       "PoolSize",
		`{"values": {"pool.size": 4.5}}`:                        "PoolSize",
		`{"values": {"pool.size": 4, "poolSize": 5}}`:           "multiple items match",
		`{"values": {"pool.size": 4, "database": {}}}`:          "MaxIdle",
		`{"values": {"pool.size": 4}, "secrets": ["greeting"]}`: "greeting",
	} {
		var r release
		if err := json.Unmarshal([]byte(document), &r); err != nil {
			t.Fatal(err)
		}
		var got shop
		err := r.bind(&got, false)
		if want == "" && (err != nil || got.PoolSize != 4) {
			t.Errorf("%s: got %v, %v", document, got, err)
		}
		if want != "" && !(errors.Is(err, ErrConfig) && strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want an error with %q", document, err, want)
		}
	}
}

type textCode struct{ text string }

func (c *textCode) UnmarshalText(text []byte) error {
	c.text = string(text)
	return nil
}

func TestStringFieldAcceptsNumbersAndBooleans(t *testing.T) {
	for _, text := range []string{"12345678901234567890", "-1.5", "true"} {
		value := json.RawMessage(text)
		r := release{Values: map[string]json.RawMessage{"plain": value, "code": value}}
		var model struct {
			Plain string
			Code  textCode
		}
		var all map[string]string
		err := errors.Join(r.bind(&model, false), r.bind(&all, false))
		if err != nil || model.Plain != text || model.Code.text != text || all["plain"] != text {
			t.Errorf("%s: got %v, %v, %v", text, model, all, err)
		}
	}
}

// checkField binds the items to a field of type T. A nil want means that binding must fail.
func checkField[T any](t *testing.T, items string, want any) {
	t.Helper()
	var r release
	if err := json.Unmarshal([]byte(items), &r.Values); err != nil {
		t.Fatal(err)
	}
	var model struct{ V T }
	err := r.bind(&model, false)
	if want == nil && !errors.Is(err, ErrConfig) || want != nil && (err != nil || !reflect.DeepEqual(model.V, want)) {
		t.Errorf("%s: got %#v, %v, want %#v", items, model.V, err, want)
	}
}

func TestNumbersMustFitTheirFields(t *testing.T) {
	checkField[uint8](t, `{"v": "255"}`, uint8(255))
	checkField[uint8](t, `{"v": 256}`, nil)
	checkField[uint8](t, `{"v": -1}`, nil)
	checkField[int64](t, `{"v": 9223372036854775808}`, nil)
	checkField[float32](t, `{"v": 0.1}`, float32(0.1))
	checkField[float32](t, `{"v": 16777217}`, nil)
	checkField[float32](t, `{"v": 1e39}`, nil)
	checkField[float32](t, `{"v": 1e-46}`, nil)
	checkField[json.Number](t, `{"v": 1e22}`, json.Number("1e22"))
	checkField[time.Duration](t, `{"v": "0.1ns"}`, time.Nanosecond)
	checkField[time.Duration](t, `{"v": "2562047h47m16.854775807s"}`, time.Duration(math.MaxInt64))
	checkField[any](t, `{"v": [1, null, 9007199254740993, 18446744073709551615]}`,
		[]any{1.0, nil, int64(1<<53 + 1), uint64(math.MaxUint64)})
}

func TestMapKeysDependOnTheMapType(t *testing.T) {
	type common struct{ Port int }
	type host struct{ common }
	checkField[map[string]slog.Level](t, `{"v.a.b": "warn"}`, map[string]slog.Level{"a.b": slog.LevelWarn})
	checkField[map[string]*host](t, `{"v.a.b.port": 1, "v.c.d": {}}`, nil)
	checkField[map[string]*host](t, `{"v.a.b.port": 1}`, map[string]*host{"a.b": {common{1}}})
	checkField[map[string]struct{ Port *int }](t, `{"v.a.b": {}, "v.c.d.color": 1}`, map[string]struct{ Port *int }{"a.b": {}, "c.d": {}})
	checkField[map[int]int](t, `{"v.44": 1}`, map[int]int{44: 1})
	checkField[map[int]int](t, `{"v.+44": 1}`, nil)
	checkField[map[time.Duration]int](t, `{"v.1m": 1, "v.60s": 2}`, nil)
}

func TestModelErrorDoesNotLeakSecrets(t *testing.T) {
	var r release
	document := `{"values": {"host": "hunter2"}, "items": {"host": {"secret": true}}}`
	if err := json.Unmarshal([]byte(document), &r); err != nil {
		t.Fatal(err)
	}
	for _, model := range []any{&struct{ Host net.IP }{}, &map[string]net.IP{}} {
		if err := r.bind(model, false); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%T: got %v", model, err)
		}
	}
}
