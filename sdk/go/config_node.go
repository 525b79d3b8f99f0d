package quorate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

var errHiddenSecret = errors.New("reading a secret requires the Secrets option and a reachable member (secrets are never cached)")

// node is everything that a release contains for one field. Dotted keys and nested objects are
// treated the same way.
type node []nodeEntry

type nodeEntry struct {
	item     string
	path     string          // rest of the dotted key; empty for the field's own value
	value    json.RawMessage // nil for a hidden secret
	isSecret bool
}

// keyReading is one way to divide an entry into a map key and a remainder.
type keyReading struct {
	key  string
	rest nodeEntry
}

func (r release) root() (n node) {
	for key, value := range r.Values {
		n = append(n, nodeEntry{key, key, value, r.Items[key].Secret})
	}
	for _, key := range r.Secrets {
		n = append(n, nodeEntry{item: key, path: key})
	}
	return n
}

// leafValue returns the node's value, or nil if the node is an object.
func (n node) leafValue() (json.RawMessage, error) {
	for _, entry := range n {
		switch {
		case entry.path != "" || entry.isObject():
		case entry.value == nil:
			return nil, fmt.Errorf("%s: %w", entry.item, errHiddenSecret)
		case len(n) > 1:
			var items []string
			for _, other := range n {
				items = append(items, other.item)
			}
			return nil, fmt.Errorf("multiple items match: %q", items)
		default:
			return entry.value, nil
		}
	}
	return nil, nil
}

// MarshalJSON merges the node's entries into a single JSON value.
func (n node) MarshalJSON() ([]byte, error) {
	if value, err := n.leafValue(); value != nil || err != nil {
		return value, err
	}
	return json.Marshal(n.members())
}

func (n node) members() map[string]node {
	members := map[string]node{}
	for _, entry := range n {
		for key, child := range entry.children {
			members[key] = append(members[key], child)
		}
	}
	return members
}

// flatMembers returns the members of a map of scalars, whose keys are the whole paths.
func (n node) flatMembers() map[string]node {
	members := map[string]node{}
	for _, readings := range n.readings() {
		last := readings[len(readings)-1]
		members[last.key] = append(members[last.key], last.rest)
	}
	return members
}

// structMembers returns the members of a map of structs, whose keys end just before a field.
func (n node) structMembers(fields []string) (map[string]node, error) {
	startsField := func(r keyReading) bool {
		return slices.ContainsFunc(fields, func(name string) bool { return r.rest.find(normalize(name)) != nil })
	}
	all := n.readings()
	keys := map[string]bool{}
	for _, readings := range all {
		if i := slices.IndexFunc(readings, startsField); i >= 0 {
			keys[readings[i].key] = true
		}
	}
	members := map[string]node{}
	for _, readings := range all {
		i := slices.IndexFunc(readings, func(r keyReading) bool { return keys[r.key] })
		switch first := readings[0].rest; {
		case i < 0 && first.isObject():
			i = len(readings) - 1
		case i < 0: // the item ends in an unknown field
			i = max(len(readings)-2, 0)
		case i < slices.IndexFunc(readings, startsField):
			return nil, fmt.Errorf("%s could belong to two map entries; put its map key in brackets, as in hosts[example.com].port", first.item)
		}
		members[readings[i].key] = append(members[readings[i].key], readings[i].rest)
	}
	return members, nil
}

// readings lists the node's map members, each with all of its readings from the shortest key to the
// longest.
func (n node) readings() (all [][]keyReading) {
	for _, entry := range n {
		_, _, isBracketed := cutSegment(entry.path)
		for key, rest := range entry.children {
			readings := []keyReading{{key, rest}}
			for rest.path != "" && !isBracketed {
				key = entry.path
				if _, rest.path, _ = cutSegment(rest.path); rest.path != "" {
					key = strings.TrimSuffix(strings.TrimSuffix(key, rest.path), ".")
				}
				readings = append(readings, keyReading{key, rest})
			}
			all = append(all, readings)
		}
	}
	return all
}

func (n node) field(name string) (found node) {
	wanted := normalize(name)
	for _, entry := range n {
		found = append(found, entry.find(wanted)...)
	}
	if found == nil {
		// We can't see inside a hidden secret, so "pool" may contain "poolSize".
		for _, entry := range n {
			if entry.value == nil && normalize(entry.path) != "" && strings.HasPrefix(wanted, normalize(entry.path)) {
				return node{entry.part(nil)}
			}
		}
	}
	// Given both log=true and log.level, a field named "log" only gets the value true. The
	// log.level item belongs to some other field, such as "logLevel".
	isPlain := func(e nodeEntry) bool { return e.path == "" && !e.isObject() && string(e.value) != "null" }
	if slices.ContainsFunc(found, isPlain) {
		return slices.DeleteFunc(found, func(e nodeEntry) bool { return e.path != "" })
	}
	return found
}

// redact hides the decoder's message if a secret is involved, since errors are logged and reported.
func (n node) redact(err error) error {
	if err != nil && slices.ContainsFunc(n, func(e nodeEntry) bool { return e.isSecret }) {
		return errors.New("invalid value (details hidden because they may contain a secret)")
	}
	return err
}

// explain prepares an error about the node's single value for the application.
func (n node) explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w (item %s)", n.redact(err), n[0].item)
}

// find returns the entries whose next key segments spell the normalized name when joined together.
// For example, "poolsize" matches "pool_size", "pool.size", and "size" inside an object named
// "pool".
func (e nodeEntry) find(wanted string) (found node) {
	for key, child := range e.children {
		rest, isPrefix := strings.CutPrefix(wanted, normalize(key))
		switch {
		case e.path == "":
			child.path = key
			found = append(found, child.find(wanted)...)
		case rest == "":
			found = append(found, child)
		case isPrefix && rest != wanted:
			found = append(found, child.find(rest)...)
		}
	}
	return found
}

// children yields the key's next segment if there is one, or else the members of the value.
func (e nodeEntry) children(yield func(string, nodeEntry) bool) {
	if e.path != "" {
		segment, rest, _ := cutSegment(e.path)
		e.path = rest
		yield(segment, e)
		return
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(e.value, &members) != nil {
		return
	}
	for key, value := range members {
		child := e.part(value)
		child.item = cmp.Or(e.item, key) // the members of a whole release are items
		if !yield(key, child) {
			return
		}
	}
}

func (e nodeEntry) part(value json.RawMessage) nodeEntry {
	return nodeEntry{item: e.item, value: value, isSecret: e.isSecret}
}

func (e nodeEntry) isObject() bool { return len(e.value) > 0 && e.value[0] == '{' }

// cutSegment returns the first segment of a key, and the rest.
func cutSegment(path string) (segment, rest string, isBracketed bool) {
	start := 0
	if strings.HasPrefix(path, "[") {
		segment, rest, isClosed := strings.Cut(path[1:], "]")
		if isClosed && segment != "" && (rest == "" || rest[0] == '.' || rest[0] == '[') {
			return segment, strings.TrimPrefix(rest, "."), true
		}
		start = 1
	}
	if i := strings.IndexAny(path[start:], ".["); i >= 0 {
		return path[:start+i], strings.TrimPrefix(path[start+i:], "."), false
	}
	return path, "", false
}

func normalize(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}
