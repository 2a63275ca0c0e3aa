package jsonobj

import (
	"slices"
	"strings"

	"trivet/internal/jsondoc"
)

// Pointer returns the JSON Pointer of a field as the command line names it: the leading slash may be omitted.
func Pointer(field string) string {
	return "/" + strings.TrimPrefix(strings.TrimSpace(field), "/")
}

// TopLevel returns the name of the member that a field such as /name selects. It returns any other field unchanged.
func TopLevel(field string) string {
	if p, _ := jsondoc.ParsePointer(field); len(p) == 1 {
		return p[0]
	}
	return field
}

// Lookup returns the value of the member with a name, or nil.
func Lookup(members []Member, name string) []byte {
	if i := slices.IndexFunc(members, func(m Member) bool { return m.Name == name }); i >= 0 {
		return members[i].Value
	}
	return nil
}

// Find returns the value of a field, or nil. It tries field as the name of a member, then as a Pointer, and
// then as a path with dots, such as address.city.
func Find(members []Member, field string) []byte {
	if value := Lookup(members, field); value != nil {
		return value
	}
	if strings.Contains(field, "/") {
		if p, ok := jsondoc.ParsePointer(Pointer(field)); ok {
			if value := Follow(members, p); value != nil {
				return value
			}
		}
	}
	if name, rest, nested := strings.Cut(field, "."); nested {
		if object := Lookup(members, name); object != nil && object[0] == '{' {
			return Find(Members(object), rest)
		}
	}
	return nil
}

// Follow returns the value at the end of a path through objects, or nil. The path must not be empty.
func Follow(members []Member, path []string) []byte {
	value := Lookup(members, path[0])
	switch {
	case len(path) == 1:
		return value
	case value == nil || value[0] != '{':
		return nil
	}
	return Follow(Members(value), path[1:])
}
