package client

import (
	"strconv"

	"trivet/internal/trivetpb"
)

// KeyRange is a contiguous range of keys in byte order. Create one with Key, Prefix, Between, From
// or All. The zero value is invalid, so an uninitialized range never selects every key.
type KeyRange struct {
	kind       rangeKind
	start, end string
}

type rangeKind int

const (
	rangeNone rangeKind = iota
	rangeKey
	rangePrefix
	rangeBetween
	rangeFrom
	rangeAll
)

// Key returns the range that contains a single key.
func Key(key string) KeyRange { return KeyRange{kind: rangeKey, start: key, end: key + "\x00"} }

// Prefix returns the range of keys that start with prefix. List and Count treat an empty prefix as
// all keys; deletions reject it and require [All].
func Prefix(prefix string) KeyRange { return KeyRange{kind: rangePrefix, start: prefix} }

// Between returns the range of keys k with start <= k < end. An empty end is invalid; use [From]
// for an unbounded range. Deletions also reject an empty start; the lowest key is "\x00".
func Between(start, end string) KeyRange {
	return KeyRange{kind: rangeBetween, start: start, end: end}
}

// From returns the range of keys k with start <= k. An empty start is invalid; use [All] instead.
func From(start string) KeyRange { return KeyRange{kind: rangeFrom, start: start} }

// All returns the range of all keys.
func All() KeyRange { return KeyRange{kind: rangeAll} }

// check rejects a range that is probably a mistake.
func (r KeyRange) check(op string, deleting bool) *Error {
	switch {
	case r.kind == rangeNone:
		return refusal(op, trivetpb.Code_BAD_REQUEST, "the zero KeyRange is invalid; use Key, Prefix, Between, From or All")
	case r.kind == rangeKey:
		return checkKey(op, r.start)
	case r.kind == rangeBetween && r.end == "":
		return refusal(op, trivetpb.Code_BAD_REQUEST, "Between requires an end; use From for an unbounded range")
	case r.kind == rangeFrom && r.start == "":
		return refusal(op, trivetpb.Code_BAD_REQUEST, "From requires a start; use All to select every key")
	case deleting && r.kind == rangeBetween && r.start == "":
		return refusal(op, trivetpb.Code_BAD_REQUEST, `an empty start would delete every key before the end; start at "\x00" if that is intended`)
	case deleting && r.kind == rangePrefix && r.start == "":
		return refusal(op, trivetpb.Code_BAD_REQUEST, "an empty prefix would delete every key; use All if that is intended")
	}
	return nil
}

// addTo adds the range to a query.
func (r KeyRange) addTo(q *queryOf) {
	switch r.kind {
	case rangePrefix:
		q.addBytes("prefix", r.start)
	case rangeBetween, rangeKey:
		q.addBytes("start", r.start)
		q.addBytes("end", r.end)
	case rangeFrom:
		q.addBytes("start", r.start)
	}
}

// String returns a description such as `prefix "a/"`.
func (r KeyRange) String() string {
	switch r.kind {
	case rangeKey:
		return quoteShort(r.start)
	case rangePrefix:
		return "prefix " + quoteShort(r.start)
	case rangeBetween:
		return quoteShort(r.start) + " to " + quoteShort(r.end)
	case rangeFrom:
		return "from " + quoteShort(r.start)
	case rangeAll:
		return "all keys"
	}
	return "no range"
}

// quoteShort quotes a key for an error message, truncating a long one.
func quoteShort(key string) string {
	const most = 64
	if len(key) > most {
		return strconv.Quote(key[:most]) + "…"
	}
	return strconv.Quote(key)
}
