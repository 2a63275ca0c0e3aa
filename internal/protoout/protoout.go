// Package protoout appends the fields of protobuf messages to a buffer. It is for hot paths, where building
// message structs for the generated code would be most of the cost.
//
// All field numbers must be below 16, so that a tag has one byte. Like append, each function that appends
// returns the extended buffer.
package protoout

import (
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Uint appends an unsigned number or an enum. It leaves out 0, as protobuf does.
func Uint(b []byte, field protowire.Number, n uint64) []byte {
	if n == 0 {
		return b
	}
	return binary.AppendUvarint(append(b, byte(field)<<3), n)
}

// SizeUint returns the number of bytes that Uint appends.
func SizeUint(n uint64) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(n)
}

// Bool appends a bool. It leaves out false.
func Bool(b []byte, field protowire.Number, is bool) []byte {
	return Uint(b, field, protowire.EncodeBool(is))
}

// Len appends the tag and the length of a field of type bytes, string or message. The caller appends its n bytes.
func Len(b []byte, field protowire.Number, n int) []byte {
	return binary.AppendUvarint(append(b, byte(field)<<3|byte(protowire.BytesType)), uint64(n))
}

// SizeLen returns the size of a field that begins with Len, including its n bytes.
func SizeLen(n int) int { return 1 + protowire.SizeBytes(n) }

// Content appends bytes or a string. It leaves out empty ones.
func Content[T ~string | ~[]byte](b []byte, field protowire.Number, s T) []byte {
	if len(s) == 0 {
		return b
	}
	return append(Len(b, field, len(s)), s...)
}

// SizeContent returns the number of bytes that Content appends for n bytes.
func SizeContent(n int) int {
	if n == 0 {
		return 0
	}
	return SizeLen(n)
}

// Generated is a message with the encoding methods that vtprotobuf generates.
type Generated interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
}

// Message appends a nested message, encoded by its generated code.
func Message(b []byte, field protowire.Number, m Generated) []byte {
	size := m.SizeVT()
	b = Len(slices.Grow(b, SizeLen(size)), field, size)
	if _, err := m.MarshalToSizedBufferVT(b[len(b) : len(b)+size]); err != nil {
		panic(err) // cannot happen with a complete message
	}
	return b[:len(b)+size]
}

// Opened is the start of a message whose length has not been written yet.
type Opened struct{ length, content int }

// Open starts a message of unknown size. The caller appends its fields and then calls Close. A guess close to the size
// saves Close from moving the message; 0 suits up to 127 bytes.
func Open(b []byte, field protowire.Number, guess int) ([]byte, Opened) {
	length := len(b) + 1
	b = Len(b, field, guess)
	return b, Opened{length, len(b)}
}

// Close ends a message and writes its length, in as few bytes as the generated code does. That may move the
// message, so nested messages must be closed first.
func Close(b []byte, m Opened) []byte {
	size := len(b) - m.content
	if content := m.length + protowire.SizeVarint(uint64(size)); content != m.content {
		b = slices.Grow(b, max(0, content-m.content))[:content+size]
		copy(b[content:], b[m.content:m.content+size])
	}
	binary.PutUvarint(b[m.length:], uint64(size))
	return b
}
