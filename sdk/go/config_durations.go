package quorate

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

var durationType = reflect.TypeFor[time.Duration]()

// encodeChanges returns a JSON tree in which durations are strings instead of nanoseconds. It runs
// encoding/json first and patches the result, so struct tags and custom marshalers work as usual.
func encodeChanges(changes map[string]any) (_ any, err error) {
	tree := object{}
	for key, value := range changes {
		if tree[key], err = encodeItem(value); err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
	}
	return tree, nil
}

func encodeItem(value any) (tree any, err error) {
	source := reflect.ValueOf(value)
	isCollection := source.Kind() == reflect.Slice || source.Kind() == reflect.Map
	if isCollection && source.IsNil() && !hasEncoder(source) {
		return nil, fmt.Errorf("can't publish a nil %T: pass an empty one, or a plain nil to delete the item", value)
	}
	encoded, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	if err := decoder.Decode(&tree); err != nil {
		return nil, err
	}
	return patchDurations(tree, source)
}

// patchDurations replaces the durations in a JSON tree by walking it alongside the Go value it came
// from. It also handles the floats and strings that wouldn't otherwise arrive intact.
func patchDurations(tree any, source reflect.Value) (_ any, err error) {
	for source.Kind() == reflect.Pointer || source.Kind() == reflect.Interface {
		source = source.Elem()
	}
	if !source.IsValid() || hasEncoder(source) {
		return tree, nil
	}
	if source.Type() == durationType {
		return durationText(time.Duration(source.Int()))
	}
	switch tree := tree.(type) {
	case json.Number:
		// Without an exponent, a member would read it as an integer that overflows 64 bits.
		if source.CanFloat() && (source.Float() <= -(1<<63) || source.Float() >= 1<<64) {
			return json.Number(strconv.FormatFloat(source.Float(), 'e', -1, source.Type().Bits())), nil
		}
	case string:
		if source.Kind() == reflect.String && !utf8.ValidString(source.String()) {
			return nil, errors.New("can't publish a string that isn't valid UTF-8")
		}
	case []any:
		for i := range tree {
			if tree[i], err = patchDurations(tree[i], source.Index(i)); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		return patchObject(tree, source)
	}
	return tree, nil
}

func patchObject(members map[string]any, source reflect.Value) (_ any, err error) {
	sources := jsonMembers(source)
	hasDurationKeys := source.Kind() == reflect.Map && source.Type().Key() == durationType
	patched := object{}
	for name, member := range members {
		if member, err = patchDurations(member, sources[name]); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if hasDurationKeys {
			nanoseconds, _ := strconv.ParseInt(name, 10, 64) // can't fail: encoding/json wrote it
			if name, err = durationText(time.Duration(nanoseconds)); err != nil {
				return nil, err
			}
		}
		patched[name] = member
	}
	return patched, nil
}

// jsonMembers returns a map's values or a struct's fields, keyed by the names that encoding/json
// gives them.
func jsonMembers(source reflect.Value) map[string]reflect.Value {
	members := map[string]reflect.Value{}
	if source.Kind() == reflect.Map {
		for key, value := range source.Seq2() {
			members[jsonKey(key)] = value
		}
		return members
	}
	// When names collide, the shallowest field wins, and a tagged field breaks a tie.
	type entry struct {
		value reflect.Value
		depth int
	}
	depths := map[string]int{}
	for queue := []entry{{source, 0}}; len(queue) > 0; queue = queue[1:] {
		parent, depth := queue[0].value, queue[0].depth
		for i := range parent.NumField() {
			field, value := parent.Type().Field(i), parent.Field(i)
			tag := field.Tag.Get("json")
			tagged, _, _ := strings.Cut(tag, ",")
			name := cmp.Or(tagged, field.Name)
			isEmbedded := field.Anonymous && reflect.Indirect(value).Kind() == reflect.Struct
			switch {
			case tag == "-" || !field.IsExported() && !isEmbedded:
			case isEmbedded && tagged == "":
				queue = append(queue, entry{reflect.Indirect(value), depth + 1})
			case !members[name].IsValid() || tagged != "" && depths[name] == depth:
				members[name], depths[name] = value, depth
			}
		}
	}
	return members
}

func jsonKey(key reflect.Value) string {
	marshaler, isMarshaler := key.Interface().(encoding.TextMarshaler)
	switch {
	case key.Kind() == reflect.String:
		return key.String()
	case key.Kind() == reflect.Pointer && key.IsNil():
		return ""
	case isMarshaler:
		text, _ := marshaler.MarshalText() // encoding/json already reported any error
		return string(text)
	case key.CanInt():
		return strconv.FormatInt(key.Int(), 10)
	default:
		return strconv.FormatUint(key.Uint(), 10)
	}
}

func hasEncoder(source reflect.Value) bool {
	if source.CanAddr() {
		source = source.Addr()
	}
	return source.Type().Implements(reflect.TypeFor[json.Marshaler]()) ||
		source.Type().Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// durationText formats a duration so that the other SDKs can parse it, which rules out signs and
// any unit smaller than "ms".
func durationText(d time.Duration) (string, error) {
	switch {
	case d < 0:
		return "", fmt.Errorf("can't publish a negative duration: %v", d)
	case 0 < d && d < time.Millisecond:
		return strconv.FormatFloat(float64(d)/float64(time.Millisecond), 'f', -1, 64) + "ms", nil
	default:
		return d.String(), nil
	}
}
