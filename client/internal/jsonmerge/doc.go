// Package jsonmerge applies the changes made to a decoded Go value to the JSON document that it was
// decoded from, so that whatever the Go type cannot represent survives: unknown members, and the
// exact digits of numbers.
package jsonmerge
