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

	members map[string]json.RawMessage // an object's members, if they're already parsed
}

// keyReading is one way to divide an entry into a map key and a remainder.
type keyReading struct {
	key  string
	rest nodeEntry
}

// fieldIndex holds a struct's entries and the hidden secrets next to them, by normalized name.
type fieldIndex struct {
	found  map[string]node
	hidden map[string]nodeEntry
}

func (r release) root() node {
	n := make(node, 0, len(r.Values)+len(r.Secrets))
	for key, value := range r.Values {
		n = append(n, nodeEntry{item: key, path: key, value: value, isSecret: r.Items[key].Secret})
	}
	for _, key := range r.Secrets {
		n = append(n, nodeEntry{item: key, path: key})
	}
	return n
}

// flatRoot returns the release as one object, whose members have full keys such as "pool.size".
func (r release) flatRoot() node { return node{{value: json.RawMessage("{}"), members: r.Values}} }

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
	members := make(map[string]node, len(n[0].members))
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
	wanted, longest := wantedFields(fields)
	startsField := func(r keyReading) (starts bool) {
		r.rest.visitNames("", longest, func(name string, _ nodeEntry) {
			_, isField := wanted[name]
			starts = starts || isField
		})
		return starts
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

// fields finds the entries for all of the named fields in one pass.
func (n node) fields(names []string) fieldIndex {
	found, longest := wantedFields(names)
	hidden := map[string]nodeEntry{}
	for _, entry := range n {
		entry.visitNames("", longest, func(name string, rest nodeEntry) {
			if entries, isField := found[name]; isField {
				found[name] = append(entries, rest)
			}
			if rest.value == nil && rest.path == "" {
				hidden[name] = rest
			}
		})
	}
	return fieldIndex{found, hidden}
}

// wantedFields returns an empty node for each normalized name, and the length of the longest name.
func wantedFields(names []string) (wanted map[string]node, longest int) {
	wanted = make(map[string]node, len(names))
	for _, name := range names {
		name = normalize(name)
		wanted[name], longest = nil, max(longest, len(name))
	}
	return wanted, longest
}

func (index fieldIndex) field(name string) node {
	name = normalize(name)
	found := index.found[name]
	if found == nil {
		// We can't see inside a hidden secret, so "pool" may contain "poolSize".
		for end := range name {
			if secret, ok := index.hidden[name[:end]]; ok {
				return node{secret}
			}
		}
	}
	// Given both log=true and log.level, a field named "log" only gets the value true. The
	// log.level item belongs to some other field, such as "logLevel".
	isPlain := func(e nodeEntry) bool { return e.path == "" && !e.isObject() && string(e.value) != "null" }
	if slices.ContainsFunc(found, isPlain) {
		return slices.DeleteFunc(slices.Clone(found), func(e nodeEntry) bool { return e.path != "" })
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

// visitNames calls visit with each normalized field name that the entry could fill, along with the
// remainder. A name can span several levels, so "pool.size" has both "pool" and "poolsize". The
// search stops once a name is as long as longest.
func (e nodeEntry) visitNames(prefix string, longest int, visit func(string, nodeEntry)) {
	if len(prefix) >= longest {
		return
	}
	for key, child := range e.children {
		if e.path == "" {
			child.path = key
			child.visitNames(prefix, longest, visit)
		} else if name := prefix + normalize(key); name != prefix {
			visit(name, child)
			child.visitNames(name, longest, visit)
		}
	}
}

// children yields the key's next segment if there is one, or else the members of the value.
func (e nodeEntry) children(yield func(string, nodeEntry) bool) {
	if e.path != "" {
		segment, rest, _ := cutSegment(e.path)
		e.path = rest
		yield(segment, e)
		return
	}
	members := e.members
	if members == nil && e.isObject() {
		members = parseObject(e.value)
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

func parseObject(object json.RawMessage) (members map[string]json.RawMessage) {
	_ = decodeJSON(object, &members) // can't fail: the whole release has been parsed
	return members
}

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
