// Package cast converts between basic types without allocating.
package cast

import "unsafe"

// String returns b as a string without copying. b must not change while the string is in use, so a string made from
// a request's key must not be retained.
func String(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Bytes returns s as bytes without copying. They must not be modified.
func Bytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// Bit returns 1 for true, and 0 for false.
func Bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}
