package jsonmerge

import (
	"bytes"
	"fmt"
	"math/big"
	"slices"
	"strings"
)

// arrays merges each new element with the stored element that it came from. That is the one with the same ID, or
// else the same value. Any other new element may be an edited element or a replacement, so the merge fails if the
// answer matters.
func (m *merger) arrays(stored, before, after []child) []byte {
	if len(stored) != len(before) { // the type's decoder dropped or added elements
		if !m.declares(join('[', ']', stored)) {
			m.fail()
		}
		return join('[', ']', after)
	}
	from, identified := origins(stored, before, after)
	merged, kept := slices.Clone(after), make([]bool, len(before))
	var fresh []byte // the new elements without an origin
	for i, origin := range from {
		if origin < 0 {
			fresh = append(fresh, after[i].value...)
			continue
		}
		merged[i].value, kept[origin] = m.child(stored[origin], before[origin].value, after[i].value), true
	}

	// An element that vanished may have been edited. It may also be an equal element that vanished instead.
	vanished, seen := map[string][]int{}, map[string]bool{} // one position for each stored form
	for i := range before {
		if !kept[i] && !identified[i] && !seen[string(stored[i].value)] {
			seen[string(stored[i].value)] = true
			vanished[string(before[i].value)] = append(vanished[string(before[i].value)], i)
		}
	}
	for i, c := range before {
		if identified[i] || len(vanished) == 0 || m.err != nil {
			continue
		}
		// An element that seems to have moved may instead have been edited in place.
		replaced := i < len(from) && from[i] < 0
		if (replaced || !kept[i] && fresh != nil) && m.loses(stored[i].value, c.value, fresh) {
			m.fail()
		}
		if kept[i] && slices.ContainsFunc(vanished[string(c.value)], func(twin int) bool {
			return !bytes.Equal(stored[twin].value, stored[i].value) &&
				(m.loses(stored[i].value, c.value, c.value) || m.loses(stored[twin].value, c.value, c.value))
		}) {
			m.fail()
		}
	}
	return join('[', ']', merged)
}

// origins returns the old position of each new element, or -1, and which old elements have a unique ID.
func origins(stored, before, after []child) (from []int, identified []bool) {
	from, identified = slices.Repeat([]int{-1}, len(after)), make([]bool, len(before))
	was, is := positionsByID(before), positionsByID(after)
	for id, old := range was {
		if now := is[id]; len(old) == 1 && len(now) <= 1 && idOf(stored[old[0]].value) != "" {
			if identified[old[0]] = true; len(now) == 1 {
				from[now[0]] = old[0]
			}
		}
	}
	left := map[string][]int{} // the positions of the other old elements that did not stay, by value
	for i, c := range before {
		switch {
		case identified[i]:
		case i < len(after) && from[i] < 0 && bytes.Equal(c.value, after[i].value):
			from[i] = i
		default:
			left[string(c.value)] = append(left[string(c.value)], i)
		}
	}
	for i, c := range after {
		if old := left[string(c.value)]; from[i] < 0 && len(old) > 0 {
			from[i], left[string(c.value)] = old[0], old[1:]
		}
	}
	return from, identified
}

func positionsByID(elements []child) map[string][]int {
	positions := map[string][]int{}
	for i, c := range elements {
		if id := idOf(c.value); id != "" {
			positions[id] = append(positions[id], i)
		}
	}
	return positions
}

// idOf returns the JSON of an element's ID, or "" if it has none.
func idOf(element []byte) string {
	if element[0] != '{' {
		return ""
	}
	if id := string(member(children(element), "id")); id != "null" && id != `""` {
		return id
	}
	return ""
}

// member returns the value of the named member, or nil. Like encoding/json, it prefers an exact match, and
// otherwise ignores case.
func member(members []child, name string) (value []byte) {
	for _, c := range members {
		if c.name == name {
			return c.value
		} else if strings.EqualFold(c.name, name) {
			value = c.value
		}
	}
	return value
}

// loses reports whether data would be lost if a stored element of the current array were rewritten from its
// decoded form. A rounded number counts only if it occurs in rewritten, because otherwise the caller changed it.
func (m *merger) loses(stored, decoded, rewritten []byte) bool {
	if stored[0] != '{' && stored[0] != '[' {
		return false
	}
	omitsEmpty := false
	var lacks func(stored, decoded []byte) bool
	lacks = func(stored, decoded []byte) bool {
		switch {
		case bytes.Equal(stored, decoded):
			return false
		case decoded == nil:
			omitsEmpty = true
			return !isEmpty(stored)
		case stored[0] == '{' && decoded[0] == '{':
			known := children(decoded)
			exact := byName(known)
			return slices.ContainsFunc(children(stored), func(c child) bool {
				if value := exact[c.name]; value != nil {
					return lacks(c.value, value)
				}
				return lacks(c.value, member(known, c.name))
			})
		case stored[0] == '[' && decoded[0] == '[':
			known := children(decoded)
			for i, c := range children(stored) {
				if i >= len(known) || lacks(c.value, known[i].value) {
					return true
				}
			}
			return false
		}
		a, b := number(stored), number(decoded)
		return a != nil && b != nil && a.Cmp(b) != 0 && bytes.Contains(rewritten, decoded)
	}
	// An empty member is missing from the decoded form if the type lacks it, but also if it has omitempty.
	return lacks(stored, decoded) || omitsEmpty && !m.declares(join('[', ']', []child{{value: stored}}))
}

// isEmpty reports whether encoding/json may omit a declared field that has this value.
func isEmpty(value []byte) bool {
	switch value[0] {
	case '{':
		return !slices.ContainsFunc(children(value), func(c child) bool { return !isEmpty(c.value) })
	case '[':
		return len(children(value)) == 0
	}
	n := number(value)
	return n != nil && n.Sign() == 0 || slices.Contains([]string{"null", "false", `""`, `"0001-01-01T00:00:00Z"`}, string(value))
}

// number returns the exact value of a JSON number, or nil.
func number(value []byte) *big.Rat {
	n, _ := new(big.Rat).SetString(string(value))
	return n
}

// declares reports whether the type declares every member of a value at the current path.
func (m *merger) declares(value []byte) bool {
	for _, c := range slices.Backward(m.path) {
		if c.value = value; c.rawName != nil {
			value = join('{', '}', []child{c})
		} else {
			value = join('[', ']', []child{c})
		}
	}
	return m.declaresAll(value)
}

func (m *merger) fail() {
	if m.err != nil {
		return
	}
	var pointer strings.Builder
	for _, c := range m.path {
		if c.rawName == nil {
			c.name = "*"
		}
		pointer.WriteString("/" + c.name)
	}
	m.err = fmt.Errorf(`a changed element of the array %q has stored data that the type lacks, and cannot be told from a new element: `+
		`declare all of its fields in the type, or store and declare a unique "id" in each element`, pointer.String())
}
