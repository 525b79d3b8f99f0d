package quorate

// This file converts JSON values by the rules in "Scalar values" in the SDK specification. We check
// the text before calling strconv or math/big, which also accept forms such as "0x10" and "Inf".
// Errors never include the value, since it may be a secret.

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	scalarLengthMax = 1000
	durationAmount  = `([0-9]+(?:\.[0-9]*)?|\.[0-9]+)`
)

var (
	numberPattern = regexp.MustCompile(`^[+-]?((0|[1-9][0-9]*)(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]{1,3})?$`)
	digitsPattern = regexp.MustCompile(`^[+-]?[0-9]+$`)
	durationPart  = regexp.MustCompile(durationAmount + ` *([a-z\x{b5}\x{3bc}]+) *`)
	isoDuration   = regexp.MustCompile(strings.ReplaceAll(`^p(Nw)?(Nd)?(t(Nh)?(Nm)?(Ns)?)?$`, "N", durationAmount))

	stringType = reflect.TypeFor[string]()

	errDuration = errors.New(`expected a duration in ms, s, m, or h, such as "30s" or "1h30m"`)
)

// bindScalar sets a boolean, number, or duration, and lets encoding/json handle any other type.
func bindScalar(target reflect.Value, encoded []byte) error {
	switch {
	case target.Type() == durationType:
		duration, err := parseDurationValue(trimmedText(encoded))
		target.SetInt(int64(duration))
		return err
	case target.Kind() == reflect.Bool:
		return bindBool(target, trimmedText(encoded))
	case target.CanInt() || target.CanUint():
		return bindInteger(target, trimmedText(encoded))
	case target.CanFloat() && encoded[0] == '"':
		return bindFloat(target, trimmedText(encoded))
	case target.CanFloat():
		return bindFloat(target, string(encoded))
	default:
		return json.Unmarshal(encoded, target.Addr().Interface())
	}
}

// bindText passes a number or a boolean to a target that expects a string.
func bindText(target reflect.Value, encoded []byte) error {
	text, ok := scalarText(encoded)
	if !ok {
		return errors.New("expected a string")
	}
	return json.Unmarshal([]byte(strconv.Quote(text)), target.Addr().Interface())
}

func bindBool(target reflect.Value, text string) error {
	switch strings.ToLower(text) {
	case "true", "yes", "on", "1":
		target.SetBool(true)
	case "false", "no", "off", "0":
		target.SetBool(false)
	default:
		return errors.New("expected true or false")
	}
	return nil
}

func bindInteger(target reflect.Value, text string) error {
	number, ok := parseNumber(text)
	if !ok || !number.IsInt() {
		return errors.New("expected an integer")
	}
	switch n := number.Num(); {
	case target.CanInt() && n.IsInt64() && !target.OverflowInt(n.Int64()):
		target.SetInt(n.Int64())
	case target.CanUint() && n.IsUint64() && !target.OverflowUint(n.Uint64()):
		target.SetUint(n.Uint64())
	default:
		return fmt.Errorf("the integer doesn't fit in %s", target.Kind())
	}
	return nil
}

func bindFloat(target reflect.Value, text string) error {
	number, ok := parseNumber(text)
	if !ok {
		return errors.New("expected a number")
	}
	nearest, err := strconv.ParseFloat(text, target.Type().Bits())
	mustBeExact := nearest == 0 || digitsPattern.MatchString(text)
	if err != nil || mustBeExact && new(big.Rat).SetFloat64(nearest).Cmp(number) != 0 {
		return fmt.Errorf("the number doesn't fit in %s", target.Kind())
	}
	target.SetFloat(nearest)
	return nil
}

func parseNumber(text string) (*big.Rat, bool) {
	if !numberPattern.MatchString(text) {
		return nil, false
	}
	return new(big.Rat).SetString(text)
}

func parseDurationValue(text string) (time.Duration, error) {
	text = strings.TrimPrefix(text, "+")
	if text == "0" {
		return 0, nil
	}
	iso := strings.ReplaceAll(strings.ToLower(text), ",", ".")
	if isoDuration.MatchString(iso) && !strings.HasSuffix(iso, "t") {
		text = strings.Replace(iso[1:], "t", "", 1)
	}
	if text == "" || durationPart.ReplaceAllString(text, "") != "" {
		return 0, errDuration
	}
	total := new(big.Int)
	for _, part := range durationPart.FindAllStringSubmatch(text, -1) {
		amount, ok := new(big.Rat).SetString(part[1])
		unit := durationUnit(part[2])
		if !ok || unit == 0 {
			return 0, errDuration
		}
		amount.Mul(amount, big.NewRat(int64(unit), 1))
		total.Add(total, new(big.Int).Quo(amount.Num(), amount.Denom()))
		if !amount.IsInt() {
			total.Add(total, big.NewInt(1))
		}
	}
	if !total.IsInt64() {
		return 0, errDuration
	}
	return time.Duration(total.Int64()), nil
}

// durationUnit returns the length of a unit, or 0 if there's no unit with that name.
func durationUnit(name string) time.Duration {
	switch name {
	case "ns", "nsec", "nanos":
		return time.Nanosecond
	case "us", "\u00b5s", "\u03bcs", "usec":
		return time.Microsecond
	case "ms", "msec", "millis":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "w", "wk", "wks", "week", "weeks":
		return 7 * 24 * time.Hour
	default:
		return 0
	}
}

// trimmedText returns the text to parse, or an empty string if there isn't any.
func trimmedText(encoded []byte) string {
	text, _ := scalarText(encoded)
	if text = strings.Trim(text, " \t\r\n"); len(text) > scalarLengthMax {
		return ""
	}
	return text
}

func scalarText(encoded json.RawMessage) (string, bool) {
	switch encoded.Kind() {
	case jsontext.KindString:
		return unquote(encoded), true
	case jsontext.KindTrue, jsontext.KindFalse:
		return string(encoded), true
	case jsontext.KindNumber:
		return numberText(encoded)
	default:
		return "", false
	}
}

func numberText(number []byte) (string, bool) {
	if isInteger(number) {
		return string(number), true
	}
	value, err := strconv.ParseFloat(string(number), 64)
	// A larger float may be an integer that was rounded before it reached us.
	if err != nil || math.Abs(value) >= 1<<53 {
		return "", false
	}
	text := strconv.FormatFloat(value, 'f', -1, 64)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text, true
}

func isInteger(number []byte) bool { return !bytes.ContainsAny(number, ".eE") }

// unquote decodes a JSON string. Like encoding/json, it replaces any invalid UTF-8.
func unquote(quoted []byte) string {
	text, _ := jsontext.AppendUnquote(nil, quoted) // the syntax was checked with the whole release
	return string(text)
}

// untypedScalar converts a string, boolean, or number for a target of type any.
func untypedScalar(encoded json.RawMessage) (any, error) {
	switch kind := encoded.Kind(); kind {
	case jsontext.KindString:
		return unquote(encoded), nil
	case jsontext.KindNumber:
		return untypedNumber(encoded)
	default:
		return kind == jsontext.KindTrue, nil
	}
}

// untypedNumber returns a float64 as encoding/json would, except for an integer that a float64
// might round.
func untypedNumber(number []byte) (any, error) {
	text := string(number)
	if !isInteger(number) {
		return strconv.ParseFloat(text, 64)
	}
	signed, err := strconv.ParseInt(text, 10, 64)
	switch {
	case err != nil:
		return strconv.ParseUint(text, 10, 64)
	case -1<<53 <= signed && signed <= 1<<53:
		return float64(signed), nil
	default:
		return signed, nil
	}
}
