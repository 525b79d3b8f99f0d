package quorate

import (
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"unicode"
)

var errHiddenSecret = errors.New("a secret needs the option Secrets, and is never in the cache")

// A binder reads a release into the program's type. Unlike encoding/json, it never leaves a
// required field at zero.
type binder struct {
	release
	wantsSecrets bool
}

func (b binder) bind(pointer any) error {
	encoded, err := json.Marshal(b.Values)
	if err == nil {
		err = b.bindValue(reflect.ValueOf(pointer).Elem(), encoded)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return nil
}

func (b binder) bindValue(target reflect.Value, encoded []byte) error {
	switch target.Addr().Interface().(type) {
	case json.Unmarshaler, encoding.TextUnmarshaler:
	default:
		switch target.Kind() {
		case reflect.Pointer:
			target.Set(reflect.New(target.Type().Elem()))
			return b.bindValue(target.Elem(), encoded)
		case reflect.Struct:
			return b.bindStruct(target, encoded)
		}
	}
	if b.wantsSecrets && len(b.Secrets) > 0 {
		return fmt.Errorf("%s: %w", strings.Join(b.Secrets, ", "), errHiddenSecret)
	}
	err := json.Unmarshal(encoded, target.Addr().Interface())
	return b.redact(err, slices.Collect(maps.Keys(b.Values))...)
}

// redact replaces an error about these items if one is a secret. A decoder may quote the value,
// and the client logs the error and reports it to the members.
func (b binder) redact(err error, items ...string) error {
	if err != nil && slices.ContainsFunc(items, func(name string) bool { return b.Items[name].Secret }) {
		return errors.New("invalid value (the details could show a secret)")
	}
	return err
}

func (b binder) bindStruct(target reflect.Value, encoded []byte) error {
	var items map[string]json.RawMessage
	if err := json.Unmarshal(encoded, &items); err != nil {
		return err
	}
	for i := range target.NumField() {
		field := target.Type().Field(i)
		tag := field.Tag.Get("json")
		var err error
		if field.Anonymous && tag == "" && field.Type.Kind() == reflect.Struct {
			err = b.bindStruct(target.Field(i), encoded)
		} else if field.IsExported() && tag != "-" {
			err = b.bindField(target.Field(i), field, items)
		}
		if err != nil {
			return fmt.Errorf("field %s: %w", field.Name, err)
		}
	}
	return nil
}

func (b binder) bindField(target reflect.Value, field reflect.StructField, items map[string]json.RawMessage) error {
	tagged, flags, _ := strings.Cut(field.Tag.Get("json"), ",")
	names := append(slices.Sorted(maps.Keys(items)), b.Secrets...)
	if tagged != "" && slices.Contains(names, tagged) {
		names = []string{tagged}
	}
	wanted := normalize(cmp.Or(tagged, field.Name))
	names = slices.DeleteFunc(names, func(name string) bool { return normalize(name) != wanted })
	switch {
	case len(names) > 1:
		return fmt.Errorf("the items %q all match", names)
	case len(names) == 1 && slices.Contains(b.Secrets, names[0]):
		return fmt.Errorf("%s: %w", names[0], errHiddenSecret)
	case len(names) == 1 && string(items[names[0]]) != "null":
		err := binder{}.bindValue(target, items[names[0]]) // Only whole items are secret.
		return b.redact(err, names[0])
	case target.Kind() == reflect.Pointer || strings.Contains(flags, "omit"):
		return nil
	default:
		return errors.New("the release has no such item")
	}
}

func normalize(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}
