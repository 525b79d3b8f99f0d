package quorate

import (
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
)

// bind converts the release to the application's type. Unlike encoding/json, it never leaves a
// required field unset.
func (r release) bind(pointer any, wantsSecrets bool) error {
	if err := r.bindRoot(reflect.ValueOf(pointer).Elem(), wantsSecrets); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return nil
}

func (r release) bindRoot(target reflect.Value, wantsSecrets bool) error {
	target = allocated(target)
	if target.Kind() == reflect.Struct && !hasDecoder(target) {
		return r.root().bindStruct(target)
	}
	if wantsSecrets && len(r.Secrets) > 0 {
		return fmt.Errorf("%s: %w", strings.Join(r.Secrets, ", "), errHiddenSecret)
	}
	if err := r.flatRoot().bind(target); err != nil {
		return r.root().redact(err)
	}
	return nil
}

func (n node) bind(target reflect.Value) error {
	value, err := n.leafValue()
	if err != nil {
		return err
	}
	if string(value) == "null" {
		if target.Kind() == reflect.Pointer || target.Kind() == reflect.Interface {
			return nil
		}
		return errors.New("value must not be null")
	}
	target = allocated(target)
	isObject := value == nil
	isList := !isObject && value[0] == '['
	isNumberOrBool := !isObject && !isList && value[0] != '"'
	switch kind := target.Kind(); {
	case kind == reflect.Interface && target.NumMethod() == 0:
		return n.bindUntyped(target, value)
	case isNumberOrBool && wantsText(target):
		// Properties files are untyped, so password=123456 arrives as a number.
		return n.explain(bindText(target, value))
	case hasDecoder(target):
		return n.unmarshal(target)
	case isObject && kind == reflect.Struct:
		return n.bindStruct(target)
	case isObject && kind == reflect.Map:
		return n.bindMap(target)
	case isObject:
		return n.unmarshal(target)
	case isList && (kind == reflect.Slice || kind == reflect.Array):
		return n.bindList(target, value)
	default:
		return n.explain(bindScalar(target, value))
	}
}

// bindUntyped sets a target of type any. The value is nil if the node is an object.
func (n node) bindUntyped(target reflect.Value, value json.RawMessage) error {
	var result any
	var err error
	switch {
	case value == nil:
		var object map[string]any
		err = n.bindMap(reflect.ValueOf(&object).Elem())
		result = object
	case value[0] == '[':
		var list []any
		err = n.bindList(reflect.ValueOf(&list).Elem(), value)
		result = list
	default:
		result, err = untypedScalar(value)
		err = n.explain(err)
	}
	if err == nil {
		target.Set(reflect.ValueOf(result))
	}
	return err
}

// unmarshal lets encoding/json decode the whole node.
func (n node) unmarshal(target reflect.Value) error {
	encoded, err := n.MarshalJSON()
	if err != nil {
		return err
	}
	return n.redact(json.Unmarshal(encoded, target.Addr().Interface()))
}

func (n node) bindStruct(target reflect.Value) error {
	return n.fields(fieldNames(reflect.New(target.Type()).Elem())).bindFields(target)
}

func (index fieldIndex) bindFields(target reflect.Value) error {
	for i := range target.NumField() {
		field := target.Type().Field(i)
		if err := index.bindField(target.Field(i), field); err != nil {
			return fmt.Errorf("field %s: %w", field.Name, err)
		}
	}
	return nil
}

func (index fieldIndex) bindField(target reflect.Value, field reflect.StructField) error {
	tagged, flags, _ := strings.Cut(field.Tag.Get("json"), ",")
	if field.Anonymous && tagged == "" && allocated(target).Kind() == reflect.Struct {
		return index.bindFields(allocated(target))
	}
	if !field.IsExported() || tagged == "-" {
		return nil
	}
	if found := index.field(cmp.Or(tagged, field.Name)); found != nil {
		return found.bind(target)
	}
	if target.Kind() == reflect.Pointer || strings.Contains(flags, "omit") {
		return nil
	}
	return errors.New("missing from the release")
}

func (n node) bindMap(target reflect.Value) error {
	members, err := n.membersFor(target.Type().Elem())
	if err != nil {
		return err
	}
	target.Set(reflect.MakeMapWithSize(target.Type(), len(members)))
	key := reflect.New(target.Type().Key()).Elem()
	value := reflect.New(target.Type().Elem()).Elem()
	for name, member := range members {
		key.SetZero()
		value.SetZero()
		if err := cmp.Or(member.bindKey(key, name), member.bind(value)); err != nil {
			return err
		}
		if target.MapIndex(key).IsValid() {
			return member.explain(errors.New("another map entry has the same key"))
		}
		target.SetMapIndex(key, value)
	}
	return nil
}

func (n node) bindKey(target reflect.Value, name string) error {
	if target.Type() == stringType {
		target.SetString(name)
		return nil
	}
	quoted, err := json.Marshal(name)
	if err := cmp.Or(err, node{n[0].part(quoted)}.bind(target)); err != nil {
		return err
	}
	if hasDecoder(target) || target.Type() == durationType {
		return nil
	}
	if target.CanInt() && fmt.Sprint(target.Int()) != name || target.CanUint() && fmt.Sprint(target.Uint()) != name {
		return n.explain(errors.New("expected an integer key in plain digits"))
	}
	return nil
}

// membersFor returns a map's members. The type of its values determines where its keys end.
func (n node) membersFor(values reflect.Type) (map[string]node, error) {
	sample := allocated(reflect.New(values).Elem())
	_, isText := sample.Addr().Interface().(encoding.TextUnmarshaler)
	switch kind := sample.Kind(); {
	case isText:
		return n.flatMembers(), nil
	case kind == reflect.Struct && !hasDecoder(sample):
		return n.structMembers(fieldNames(sample))
	case kind == reflect.Struct, kind == reflect.Map, kind == reflect.Interface, kind == reflect.Slice && hasDecoder(sample):
		return n.members(), nil
	default:
		return n.flatMembers(), nil
	}
}

// fieldNames returns the names that bindStruct looks for.
func fieldNames(sample reflect.Value) (names []string) {
	for i := range sample.NumField() {
		field := sample.Type().Field(i)
		tagged, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous && tagged == "" && allocated(sample.Field(i)).Kind() == reflect.Struct {
			names = append(names, fieldNames(allocated(sample.Field(i)))...)
		} else if field.IsExported() && tagged != "-" {
			names = append(names, cmp.Or(tagged, field.Name))
		}
	}
	return names
}

func (n node) bindList(target reflect.Value, encoded []byte) error {
	var values []json.RawMessage
	if err := decodeJSON(encoded, &values); err != nil {
		return err
	}
	if target.Kind() == reflect.Slice {
		target.Set(reflect.MakeSlice(target.Type(), len(values), len(values)))
	}
	if target.Len() != len(values) {
		return fmt.Errorf("expected %d elements", target.Len())
	}
	for i, value := range values {
		if err := (node{n[0].part(value)}).bind(target.Index(i)); err != nil {
			return fmt.Errorf("element %d: %w", i, err)
		}
	}
	return nil
}

// allocated follows target through any pointers, allocating a value for each. If target isn't a
// pointer, it's returned unchanged.
func allocated(target reflect.Value) reflect.Value {
	for target.Kind() == reflect.Pointer && target.CanSet() {
		target.Set(reflect.New(target.Type().Elem()))
		target = target.Elem()
	}
	return target
}

func hasDecoder(target reflect.Value) bool {
	switch target.Addr().Interface().(type) {
	case json.Unmarshaler, encoding.TextUnmarshaler:
		return true
	default:
		return false
	}
}

func wantsText(target reflect.Value) bool {
	switch target.Addr().Interface().(type) {
	case json.Unmarshaler, *json.Number:
		return false
	case encoding.TextUnmarshaler:
		return true
	default:
		return target.Kind() == reflect.String
	}
}
