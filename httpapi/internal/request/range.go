package request

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"
	"net/http"

	"trivet/httpapi/internal/media"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// Range holds the parameters of GET /v1/kv.
type Range struct {
	Freshness raftnode.ReadOptions
	// keys is the whole range; from is the part that follows the cursor or ?after=.
	keys, from *trivetpb.KeyRange
	// prefixes, if set, restricts a stream to these disjoint ranges, which are in listing order.
	prefixes []*trivetpb.KeyRange
	// prefix is the value of ?prefix=. The search for the delimiter in a key starts after it.
	prefix    []byte
	Delimiter []byte
	// Limit is the largest number of items and common prefixes together, 0 for no limit.
	Limit               int
	reverse             bool
	KeysOnly, CountOnly bool
	// Usage adds the size and the quota of each common prefix. With CountOnly, there are still pages of those.
	Usage bool
	// check requests the page's check; see CheckOf.
	check bool
	// Filter has the conditions of ?where=, and is nil without them. Walk does not apply it.
	Filter *store.Filter
	// Expiry adds expires_at and ttl to the items of a stream.
	Expiry bool
	// Revision is the revision to read at, or 0 for the current revision.
	Revision uint64
	// cursor is the parsed ?cursor=, or nil if it is absent.
	cursor *cursor
}

// ParseRange parses the query of GET /v1/kv. stream is set if the response is a stream instead of a
// page.
func ParseRange(q *Query, stream bool) (rq Range, p *trivetpb.Problem) {
	if rq.Freshness, p = Freshness(q); p != nil {
		return
	}
	if rq.keys, rq.prefix, p = parseKeyRange(q); p != nil {
		return
	}
	if rq.Revision, p = Revision(q); p != nil {
		return
	}
	for _, flag := range []struct {
		name string
		into *bool
	}{{"keys_only", &rq.KeysOnly}, {"count_only", &rq.CountOnly}, {"reverse", &rq.reverse}, {"expiry", &rq.Expiry}, {"check", &rq.check}, {"usage", &rq.Usage}} {
		if *flag.into, p = q.Bool(flag.name); p != nil {
			return
		}
	}
	most, limit := uint64(MaxLimit), uint64(DefaultLimit)
	if stream {
		most, limit = MaxNumber, 0
	}
	given, ok, p := q.Uint("limit", 1, most)
	if p != nil {
		return rq, p
	}
	if ok {
		limit = given
	}
	rq.Limit = int(limit)
	if delimiter, ok := q.Get("delimiter"); ok {
		if delimiter == "" || len(delimiter) > maxKeyBytes {
			return rq, Invalid("parameter delimiter must have 1 to %d bytes", maxKeyBytes)
		}
		rq.Delimiter = []byte(delimiter)
	}
	if rq.Usage && (rq.Delimiter == nil || q.Has("start", "start64", "end", "end64")) { // a bound could cut a common prefix
		return rq, Invalid("usage requires delimiter, and cannot be used with start or end")
	}
	if rq.CountOnly && !rq.Usage {
		for _, name := range []string{"delimiter", "cursor", "after", "after64", "limit"} {
			if q.Has(name) {
				return rq, Invalid("%s cannot be used with count_only", name)
			}
		}
	}
	if stream && q.Has("cursor") {
		return rq, Invalid("cursor cannot be used with a stream, which has no pages")
	}
	if !stream && rq.Expiry {
		return rq, Invalid("expiry requires a stream: send Accept: %s", media.NDJSON)
	}
	if stream && rq.check {
		return rq, Invalid("check cannot be used with a stream, which has no pages")
	}
	if stream && rq.CountOnly {
		return rq, Invalid("count_only cannot be used with a stream")
	}
	if p := rq.parseWhere(q); p != nil {
		return rq, p
	}
	if p := rq.parsePrefixes(q, stream); p != nil {
		return rq, p
	}
	if p := rq.parseAfter(q); p != nil {
		return rq, p
	}
	return rq, rq.parseCursor(q)
}

// parseAfter restricts the range to the keys that follow ?after= in listing order. Unlike a cursor, that key is
// not tied to a revision, so it never expires. An empty value selects the first page.
func (rq *Range) parseAfter(q *Query) *trivetpb.Problem {
	rq.from = rq.keys
	after, _, p := q.Bytes("after")
	if p != nil || len(after) == 0 {
		return p
	}
	if p := CheckKey(string(after)); p != nil {
		return p
	}
	if rq.reverse {
		if len(rq.keys.End) == 0 || bytes.Compare(after, rq.keys.End) < 0 {
			rq.from = &trivetpb.KeyRange{Start: rq.keys.Start, End: after}
		}
		return nil
	}
	start := append(after, 0)
	if bytes.HasPrefix(after, rq.prefix) {
		// after is in a group of keys with a common prefix, which an earlier page has already listed, so skip
		// the whole group.
		if group := rq.commonPrefix(string(after)); group != nil {
			if start = store.PrefixRange(group).End; len(start) == 0 { // no key follows the group
				rq.from = &trivetpb.KeyRange{Start: group, End: group}
				return nil
			}
		}
	}
	if bytes.Compare(start, rq.keys.Start) > 0 {
		rq.from = &trivetpb.KeyRange{Start: start, End: rq.keys.End}
	}
	return nil
}

// parseCursor restricts the range to what follows the cursor.
func (rq *Range) parseCursor(q *Query) *trivetpb.Problem {
	text, ok := q.Get("cursor")
	if !ok {
		return nil
	}
	cur, p := parseCursor(text)
	if p != nil {
		return p
	}
	inside := bytes.Compare(cur.position, rq.keys.Start) >= 0 &&
		(len(rq.keys.End) == 0 || bytes.Compare(cur.position, rq.keys.End) <= 0)
	if cur.identity != rq.identity() || !inside {
		return Invalid("the cursor belongs to another range; use the same parameters as for the first page")
	}
	if rq.Revision != 0 && rq.Revision != cur.revision {
		return Invalid("the cursor continues at revision %d, not at %d", cur.revision, rq.Revision)
	}
	rq.cursor, rq.Revision = &cur, cur.revision
	if rq.reverse {
		rq.from = &trivetpb.KeyRange{Start: rq.keys.Start, End: cur.position}
	} else {
		rq.from = &trivetpb.KeyRange{Start: cur.position, End: rq.keys.End}
	}
	// An old revision never changes. So any member that has reached the cursor's revision returns the same
	// page, and the read does not need the leader, unless the caller explicitly asks for stronger consistency.
	if c := rq.Freshness.Consistency; c == raftnode.Stale || (c == raftnode.Linearizable && !q.Has("consistency")) {
		rq.Freshness.Consistency = raftnode.Session
	}
	rq.Freshness.MinRevision = max(rq.Freshness.MinRevision, cur.revision)
	return nil
}

// identity returns a checksum of the parameters that must be the same for all pages of a range.
func (rq *Range) identity() uint32 {
	var b []byte
	for _, part := range [][]byte{rq.keys.Start, rq.keys.End, rq.prefix, rq.Delimiter} {
		b = binary.AppendUvarint(b, uint64(len(part)))
		b = append(b, part...)
	}
	if rq.reverse {
		b = append(b, 1)
	}
	return crc32.Checksum(b, castagnoli)
}

// parseKeyRange parses prefix, or start and end. Without any of them, the range is the whole key
// space.
func parseKeyRange(q *Query) (keys *trivetpb.KeyRange, prefix []byte, p *trivetpb.Problem) {
	prefix, hasPrefix, p := q.Bytes("prefix")
	if p != nil {
		return nil, nil, p
	}
	start, hasStart, p := q.Bytes("start")
	if p != nil {
		return nil, nil, p
	}
	end, hasEnd, p := q.Bytes("end")
	if p != nil {
		return nil, nil, p
	}
	for _, bound := range [][]byte{prefix, start, end} {
		if len(bound) > maxKeyBytes+1 {
			return nil, nil, &trivetpb.Problem{Code: trivetpb.Code_BAD_KEY, Detail: "a bound of the range is longer than any key"}
		}
	}
	switch {
	case hasPrefix && (hasStart || hasEnd):
		return nil, nil, Invalid("prefix and start or end are mutually exclusive")
	case hasPrefix:
		return store.PrefixRange(prefix), prefix, nil
	}
	return &trivetpb.KeyRange{Start: start, End: end}, nil, nil
}

// NextCursor returns the cursor for the page that starts at position, a result of Walk.
func (rq *Range) NextCursor(revision, count uint64, position []byte) string {
	return cursor{revision: revision, count: count, identity: rq.identity(), position: position}.String()
}

// EncodeCursor returns the bytes of NextCursor for a page without a count, before they are encoded in base64.
func (rq *Range) EncodeCursor(revision uint64, position []byte) []byte {
	return cursor{revision: revision, identity: rq.identity(), position: position}.bytes()
}

// HasCount reports whether the page has a count. A page with a check has none, unless that is all that it has,
// because the check would not cover it.
func (rq *Range) HasCount() bool { return !rq.check || rq.CountOnly }

// Count returns the number of keys in the whole range, or 0 unless HasCount. items is the number on this page, and next
// is the position where the page ended, nil at the end of the range.
func (rq *Range) Count(v *store.View, items int, next []byte) uint64 {
	switch {
	case !rq.HasCount():
		return 0
	case rq.cursor != nil && rq.cursor.count != 0: // the cursor of a checked or filtered page has none
		return rq.cursor.count
	case next == nil && rq.from == rq.keys && rq.Delimiter == nil && !rq.CountOnly:
		return uint64(items) // this page is the whole range
	}
	return v.Count(rq.keys)
}

// TooLargeToCheck returns a problem if the request is for a check, and its page could cover more keys than a check may.
func (rq *Range) TooLargeToCheck(v *store.View) *trivetpb.Problem {
	if rq.check && (rq.CountOnly || rq.Delimiter != nil) && v.Count(rq.from) > store.MaxCheckedKeys {
		return store.TooManyToCheck()
	}
	return nil
}

// CheckOf returns the check of a page that ended at the position next, or nil if none was requested.
func (rq *Range) CheckOf(v *store.View, next []byte) *trivetpb.Compare {
	if !rq.check {
		return nil
	}
	covered := rq.from
	var rest *trivetpb.KeyRange
	if next != nil {
		covered, rest = &trivetpb.KeyRange{Start: rq.from.Start, End: next}, &trivetpb.KeyRange{Start: next, End: rq.from.End}
		if rq.reverse {
			covered, rest = rest, covered
		}
	}
	check, _ := v.Observe(covered, rest) // TooLargeToCheck has passed
	return check
}

// Walk calls visit with each remaining item of the range, in order. Items with a common prefix are
// replaced by a single call with that prefix and the first of them. If visit returns false, Walk stops and returns the
// position of the item that was not accepted. At the end of the range it returns nil.
func (rq *Range) Walk(v *store.View, visit func(it store.Item, prefix []byte) bool) (next []byte) {
	if !rq.check {
		return rq.walk(v, visit)
	}
	// A checked page ends directly after its last item, so that a new key between two pages concerns only the second.
	var last string
	var group []byte
	next = rq.walk(v, func(it store.Item, prefix []byte) bool {
		more := visit(it, prefix)
		if more {
			last, group = it.Key, prefix
		}
		return more
	})
	switch {
	case next == nil || last == "":
		return next
	case group != nil && rq.reverse:
		return group
	case group != nil:
		return store.PrefixRange(group).End
	case rq.reverse:
		return []byte(last)
	}
	return append([]byte(last), 0)
}

func (rq *Range) walk(v *store.View, visit func(it store.Item, prefix []byte) bool) (next []byte) {
	for from := range rq.remaining() {
		for from != nil {
			from, next = rq.walkTo(v, from, visit)
		}
		if next != nil {
			break
		}
	}
	return next
}

// walkTo visits the items of from, up to and including the first common prefix. rest is the range after that
// prefix, whose keys are skipped without being read, or nil if the walk is over. If visit returns false, next
// is the position of the rejected item.
func (rq *Range) walkTo(v *store.View, from *trivetpb.KeyRange, visit func(it store.Item, prefix []byte) bool) (rest *trivetpb.KeyRange, next []byte) {
	if len(from.End) > 0 && bytes.Compare(from.Start, from.End) >= 0 {
		return nil, nil
	}
	for it := range v.Range(from, store.RangeOptions{Reverse: rq.reverse}) {
		prefix := rq.commonPrefix(it.Key)
		if prefix == nil {
			if !visit(it, nil) {
				return nil, rq.position(it.Key)
			}
			continue
		}
		if !visit(it, prefix) {
			return nil, rq.position(it.Key)
		}
		group := store.PrefixRange(prefix)
		switch {
		case rq.reverse:
			return &trivetpb.KeyRange{Start: from.Start, End: group.Start}, nil
		case len(group.End) == 0:
			return nil, nil
		default:
			return &trivetpb.KeyRange{Start: group.End, End: from.End}, nil
		}
	}
	return nil, nil
}

// position returns the cursor position of a page that begins with the key.
func (rq *Range) position(key string) []byte {
	if rq.reverse {
		return append([]byte(key), 0) // the end is exclusive, so use the key's successor
	}
	return []byte(key)
}

// commonPrefix returns the key up to the first delimiter after the range's prefix, including the
// delimiter; nil if there is none.
func (rq *Range) commonPrefix(key string) []byte {
	if rq.Delimiter == nil {
		return nil
	}
	i := bytes.Index([]byte(key[len(rq.prefix):]), rq.Delimiter)
	if i < 0 {
		return nil
	}
	return []byte(key[:len(rq.prefix)+i+len(rq.Delimiter)])
}

// DeleteRange parses which keys DELETE /v1/kv deletes.
func DeleteRange(q *Query, h http.Header) (*trivetpb.KeyRange, *trivetpb.Problem) {
	if p := NoPrecondition(h); p != nil {
		return nil, p
	}
	keys, prefix, p := parseKeyRange(q)
	if p != nil {
		return nil, p
	}
	all, p := q.Bool("all")
	if p != nil {
		return nil, p
	}
	if wrong := openEnded(keys, len(prefix) > 0); wrong != "" && !all {
		return nil, Invalid("%s, or set all=true if that is intended", wrong)
	}
	return keys, nil
}

// openEnded describes what a delete would remove if its range lacks a bound, as it does when a variable is unset. It
// returns "" for a range with both bounds, and for the range of a nonempty prefix.
func openEnded(keys *trivetpb.KeyRange, isPrefix bool) string {
	switch {
	case len(keys.Start) == 0 && len(keys.End) == 0:
		return "this would delete every key: give a prefix or both bounds"
	case len(keys.Start) == 0:
		return "start is missing or empty, so this would delete every key before end: give both bounds"
	case len(keys.End) == 0 && !isPrefix:
		return "end is missing or empty, so this would delete every key from start onward: give both bounds"
	}
	return ""
}

// Lines returns the number of items and common prefixes that a stream of the range contains.
func (rq *Range) Lines(v *store.View) uint64 {
	most := uint64(rq.Limit)
	if most == 0 {
		most = math.MaxUint64
	}
	lines := uint64(0)
	if rq.Delimiter == nil {
		for from := range rq.remaining() {
			lines += v.Count(from)
		}
		return min(lines, most)
	}
	rq.Walk(v, func(store.Item, []byte) bool {
		lines++
		return lines < most
	})
	return lines
}
