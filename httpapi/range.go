package httpapi

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"
	"net/http"

	"trivet/internal/gate"
	"trivet/internal/protoout"
	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// rangeQuery holds the parameters of GET /v1/kv.
type rangeQuery struct {
	freshness raftnode.ReadOptions
	// keys is the whole range; from is the part that follows the cursor or ?after=.
	keys, from *trivetpb.KeyRange
	// prefix is the parameter of that name. The delimiter is only searched for after it.
	prefix    []byte
	delimiter []byte
	// limit is the largest number of items and common prefixes together, 0 for no limit.
	limit               int
	reverse             bool
	keysOnly, countOnly bool
	// expiry adds expires_at and ttl to the items of a stream.
	expiry bool
	// revision is 0 for the current one.
	revision uint64
	// cursor is nil on the first page.
	cursor *cursor
}

// parseRange parses the query of GET /v1/kv. stream is set if the answer is a stream instead of a
// page.
func parseRange(q *query, stream bool) (rq rangeQuery, p *trivetpb.Problem) {
	if rq.freshness, p = parseRead(q); p != nil {
		return
	}
	if rq.keys, rq.prefix, p = parseKeyRange(q); p != nil {
		return
	}
	if rq.revision, p = parseRevision(q); p != nil {
		return
	}
	for _, flag := range []struct {
		name string
		into *bool
	}{{"keys_only", &rq.keysOnly}, {"count_only", &rq.countOnly}, {"reverse", &rq.reverse}, {"expiry", &rq.expiry}} {
		if *flag.into, p = q.bool(flag.name); p != nil {
			return
		}
	}
	most, limit := uint64(maxLimit), uint64(defaultLimit)
	if stream {
		most, limit = maxNumber, 0
	}
	given, ok, p := q.uint("limit", 1, most)
	if p != nil {
		return rq, p
	}
	if ok {
		limit = given
	}
	rq.limit = int(limit)
	if delimiter, ok := q.get("delimiter"); ok {
		if delimiter == "" || len(delimiter) > maxKeyBytes {
			return rq, badRequest("parameter delimiter must have 1 to %d bytes", maxKeyBytes)
		}
		rq.delimiter = []byte(delimiter)
	}
	if rq.countOnly {
		for _, name := range []string{"delimiter", "cursor", "after", "after64", "limit"} {
			if q.has(name) {
				return rq, badRequest("%s cannot be used with count_only", name)
			}
		}
	}
	if stream && q.has("cursor") {
		return rq, badRequest("cursor cannot be used with a stream, which has no pages")
	}
	if !stream && rq.expiry {
		return rq, badRequest("expiry requires a stream: send Accept: %s", ndjsonType)
	}
	if stream && rq.countOnly {
		return rq, badRequest("count_only cannot be used with a stream")
	}
	if p := rq.parseAfter(q); p != nil {
		return rq, p
	}
	return rq, rq.parseCursor(q)
}

// parseAfter restricts the range to what follows a key in the order of the listing. Unlike a cursor,
// a key names no revision, so it never expires. An empty key selects the first page.
func (rq *rangeQuery) parseAfter(q *query) *trivetpb.Problem {
	rq.from = rq.keys
	after, _, p := q.bytes("after")
	if p != nil || len(after) == 0 {
		return p
	}
	if p := checkKey(string(after)); p != nil {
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
		// A common prefix sorts before its keys, so it belongs to an earlier page.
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
func (rq *rangeQuery) parseCursor(q *query) *trivetpb.Problem {
	text, ok := q.get("cursor")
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
		return badRequest("the cursor belongs to another range; use the same parameters as for the first page")
	}
	if rq.revision != 0 && rq.revision != cur.revision {
		return badRequest("the cursor continues at revision %d, not at %d", cur.revision, rq.revision)
	}
	rq.cursor, rq.revision = &cur, cur.revision
	if rq.reverse {
		rq.from = &trivetpb.KeyRange{Start: rq.keys.Start, End: cur.position}
	} else {
		rq.from = &trivetpb.KeyRange{Start: cur.position, End: rq.keys.End}
	}
	// An old revision never changes. So any node that has reached the cursor's revision returns the
	// same page, and the read does not need the leader, unless the caller explicitly asks for
	// consistency=linearizable.
	if c := rq.freshness.Consistency; c == raftnode.Stale || (c == raftnode.Linearizable && !q.has("consistency")) {
		rq.freshness.Consistency = raftnode.Session
	}
	rq.freshness.MinRevision = max(rq.freshness.MinRevision, cur.revision)
	return nil
}

// identity returns a checksum of the parameters that must be the same for all pages of a range.
func (rq *rangeQuery) identity() uint32 {
	var b []byte
	for _, part := range [][]byte{rq.keys.Start, rq.keys.End, rq.prefix, rq.delimiter} {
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
func parseKeyRange(q *query) (keys *trivetpb.KeyRange, prefix []byte, p *trivetpb.Problem) {
	prefix, hasPrefix, p := q.bytes("prefix")
	if p != nil {
		return nil, nil, p
	}
	start, hasStart, p := q.bytes("start")
	if p != nil {
		return nil, nil, p
	}
	end, hasEnd, p := q.bytes("end")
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
		return nil, nil, badRequest("prefix and start or end are mutually exclusive")
	case hasPrefix:
		return store.PrefixRange(prefix), prefix, nil
	}
	return &trivetpb.KeyRange{Start: start, End: end}, nil, nil
}

// getRange serves GET /v1/kv: one page, or the whole range as a stream.
func (s *Server) getRange(c *call) *trivetpb.Problem {
	mediaType := negotiate(c.r.Header, jsonType, ndjsonType, protobuf)
	stream := mediaType == ndjsonType
	rq, p := parseRange(&c.query, stream)
	if p != nil {
		return p
	}
	if p := c.mayReadRange(rq.keys); p != nil {
		return p
	}
	v, p := c.viewFor(gate.Reading(rq.keys), rq.freshness, rq.revision)
	if p != nil {
		return p
	}
	defer v.Close()
	if p := c.mayReadRange(rq.keys); p != nil {
		return p
	}
	c.set("Vary", "Accept")
	switch mediaType {
	case ndjsonType:
		c.streamRange(v, &rq)
	case protobuf:
		doc := c.newDocument(protobuf)
		doc.writeProtoPage(v, &rq)
		doc.end()
	default:
		if rq.delimiter != nil { // the common prefixes are collected, and follow the items
			if p := c.reserveResults(int64(rq.limit) * prefixEntryBytes); p != nil {
				return p
			}
		}
		doc := c.newDocument(jsonType)
		doc.writePage(v, &rq)
		doc.end()
	}
	return nil
}

// prefixEntryBytes is the memory for a common prefix in a growing slice. It points into a key.
const prefixEntryBytes = 32

// nextCursor returns the cursor of the page that begins at a position that walk has returned.
func (rq *rangeQuery) nextCursor(revision, count uint64, position []byte) string {
	return cursor{revision: revision, count: count, identity: rq.identity(), position: position}.String()
}

// count returns the number of keys in the whole range. items is the number on this page, and next
// is the position where the page ended, nil at the end of the range.
func (rq *rangeQuery) count(v *store.View, items int, next []byte) uint64 {
	switch {
	case rq.cursor != nil:
		return rq.cursor.count
	case next == nil && rq.from == rq.keys && rq.delimiter == nil && !rq.countOnly:
		return uint64(items) // this page is the whole range
	}
	return v.Count(rq.keys)
}

// walk calls visit with each remaining item of the range, in order. Items with a common prefix are
// replaced by a single call with that prefix and the first of them. If visit returns false, walk stops and returns the
// position of the item that was not accepted. At the end of the range it returns nil.
func (rq *rangeQuery) walk(v *store.View, visit func(it store.Item, prefix []byte) bool) (next []byte) {
	from := rq.from
	for from != nil {
		from, next = rq.walkTo(v, from, visit)
	}
	return next
}

// walkTo walks up to the first common prefix, and returns the rest of the range after it. The keys
// with that prefix are skipped without being read.
func (rq *rangeQuery) walkTo(v *store.View, from *trivetpb.KeyRange, visit func(it store.Item, prefix []byte) bool) (rest *trivetpb.KeyRange, next []byte) {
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
func (rq *rangeQuery) position(key string) []byte {
	if rq.reverse {
		return append([]byte(key), 0) // the end is exclusive, and this is the next key
	}
	return []byte(key)
}

// commonPrefix returns the key up to the first delimiter after the range's prefix, including the
// delimiter; nil if there is none.
func (rq *rangeQuery) commonPrefix(key string) []byte {
	if rq.delimiter == nil {
		return nil
	}
	i := bytes.Index([]byte(key[len(rq.prefix):]), rq.delimiter)
	if i < 0 {
		return nil
	}
	return []byte(key[:len(rq.prefix)+i+len(rq.delimiter)])
}

// deleteRange serves DELETE /v1/kv.
func (s *Server) deleteRange(c *call) *trivetpb.Problem {
	keys, p := parseDeleteRange(&c.query, c.r.Header)
	if p != nil {
		return p
	}
	return c.writeOp(&trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: keys}}})
}

// parseDeleteRange parses which keys DELETE /v1/kv deletes.
func parseDeleteRange(q *query, h http.Header) (*trivetpb.KeyRange, *trivetpb.Problem) {
	if p := noPrecondition(h); p != nil {
		return nil, p
	}
	keys, _, p := parseKeyRange(q)
	if p != nil {
		return nil, p
	}
	all, p := q.bool("all")
	if p != nil {
		return nil, p
	}
	if len(keys.Start) == 0 && len(keys.End) == 0 && !all {
		return nil, badRequest("this would delete every key: set all=true to confirm")
	}
	return keys, nil
}

// writePage writes one page of a range in JSON.
func (w *writer) writePage(v *store.View, rq *rangeQuery) {
	w.buf.b = appendNumber(w.buf.b, `{"revision":`, v.Revision())
	w.buf.b = append(w.buf.b, `,"items":[`...)
	var prefixes []string
	items, size := 0, 0
	var next []byte
	if !rq.countOnly {
		next = rq.walk(v, func(it store.Item, prefix []byte) bool {
			if items+len(prefixes) >= rq.limit || size >= pageBytes {
				return false
			}
			if prefix != nil {
				prefixes = append(prefixes, it.Key[:len(prefix)])
				size += len(prefix)
				return true
			}
			if items++; items > 1 {
				w.buf.b = append(w.buf.b, ',')
			}
			w.appendItem(it, w.values.unless(rq.keysOnly))
			if size += len(it.Key); !rq.keysOnly {
				size += len(it.Value)
			}
			return w.out.spill()
		})
	}
	w.buf.b = append(w.buf.b, ']')
	if rq.delimiter != nil {
		w.buf.b = append(w.buf.b, ',')
		appendList(w, "prefixes", prefixes)
	}
	count := rq.count(v, items, next)
	w.buf.b = appendNumber(w.buf.b, `,"count":`, count)
	if next != nil {
		w.buf.b = append(w.buf.b, `,"next":"`...)
		w.buf.b = append(w.buf.b, rq.nextCursor(v.Revision(), count, next)...)
		w.buf.b = append(w.buf.b, '"')
	}
	w.buf.b = append(w.buf.b, '}', '\n')
}

// writeProtoPage writes one page as a RangePage, the same page as writePage.
func (w *writer) writeProtoPage(v *store.View, rq *rangeQuery) {
	w.buf.b = protoout.Uint(w.buf.b, pageRevision, v.Revision())
	items, prefixes, size := 0, 0, 0
	var next []byte
	if !rq.countOnly {
		next = rq.walk(v, func(it store.Item, prefix []byte) bool {
			if items+prefixes >= rq.limit || size >= pageBytes {
				return false
			}
			if prefix != nil {
				prefixes++
				size += len(prefix)
				w.buf.b = protoout.Content(w.buf.b, pagePrefixes, prefix)
				return w.out.spill()
			}
			if items++; !roomFor(w, it.Key, it.Value, textValues.unless(rq.keysOnly)) {
				return false
			}
			w.buf.b = appendItemField(w.buf.b, pageItems, &it, rq.keysOnly)
			if size += len(it.Key); !rq.keysOnly {
				size += len(it.Value)
			}
			return w.out.spill()
		})
	}
	count := rq.count(v, items, next)
	w.buf.b = protoout.Uint(w.buf.b, pageCount, count)
	if next != nil {
		w.buf.b = protoout.Content(w.buf.b, pageNext, rq.nextCursor(v.Revision(), count, next))
	}
}

// lines returns the number of lines in the stream.
func (rq *rangeQuery) lines(v *store.View) uint64 {
	most := uint64(rq.limit)
	if most == 0 {
		most = math.MaxUint64
	}
	if rq.delimiter == nil {
		return min(v.Count(rq.from), most)
	}
	lines := uint64(0)
	rq.walk(v, func(store.Item, []byte) bool {
		lines++
		return lines < most
	})
	return lines
}
