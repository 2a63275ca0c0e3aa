package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"runtime"
	"slices"
	"strings"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/indextree"
	"trivet/store/internal/keyindex"
)

// Limits of a query with In, which merges a range for each value.
const (
	MaxInValues = 1000
	maxInOffset = 10_000
)

// IndexQuery selects a page of an index. Values are JSON scalars.
type IndexQuery struct {
	// Equal holds the required values of the leading fields. If the index has a field with Each, Equal must
	// have a value for it.
	Equal [][]byte
	// In, unless nil, lists the accepted values of the next field, which then does not affect the order.
	In [][]byte
	// Start (inclusive) and End (exclusive) bound the next field; nil for no bound. For a time, a date
	// alone means midnight in UTC.
	Start, End []byte
	// StartAfter (exclusive) can replace Start, and EndAt (inclusive) can replace End.
	StartAfter, EndAt []byte
	// Prefix, unless nil, is a string with which the bounded field must start. The field must be of type text.
	Prefix  []byte
	Reverse bool
	// Limit is the maximum number of items; 0 means DefaultRangeItems.
	Limit int
	// Offset is the number of results to skip. It cannot be combined with After.
	Offset uint64
	// After is the Next of the previous page. It never expires.
	After []byte
	// NoCount omits the page's Count. Counting takes linear time just after a large delete.
	NoCount bool
	// Check requests the page's Check.
	Check bool
}

// IndexPage is a page of documents in index order, with ties in key order. It holds at most
// 4 MiB of keys and values, or one item.
type IndexPage struct {
	Items []Item
	// Next is nil on the last page.
	Next []byte
	// Count is the number of all matches, regardless of After, Offset and Limit.
	Count uint64
	// Check holds while the part of the index that the page covers is unchanged: from After to the last item, or to
	// the end if there is no Next. If there is one, more matches must still follow. With Count, it covers all matches.
	Check *trivetpb.Compare
}

const maxPageBytes = 4 << 20

// Query reads a page of an index. It fails if the View was opened at a past revision. The items' bytes must not
// be modified.
func (v *View) Query(name string, q IndexQuery) (page IndexPage, _ *trivetpb.Problem) {
	defer runtime.KeepAlive(v) // its key tree keeps the entries' chains alive
	x, m, p := v.match(name, q)
	if p != nil {
		return page, p
	}
	if !q.NoCount {
		page.Count = m.exactCount(x, q)
	}
	m.skip(q.Offset)
	limit, size := cmp.Or(q.Limit, DefaultRangeItems), 0
	page.Items = slices.Grow(page.Items, min(limit, int(m.count)))
	var last indextree.Entry
	for ; len(m.spans) > 0 && len(page.Items) < limit; m.skip(1) {
		if done := len(page.Items); done%keyindex.WarmKeys == 0 && len(m.spans) == 1 {
			m.spans[0].warm(limit-done, m.step)
		}
		e := m.spans[0].first
		found := v.at(e.Chain)
		if size += len(e.Chain.Key()) + found.ValueLen(); len(page.Items) > 0 && size > maxPageBytes {
			break
		}
		page.Items, last = append(page.Items, itemOf(e.Chain.Key(), found)), e
	}
	if len(m.spans) > 0 {
		page.Next = append(append(binary.AppendUvarint(x.positionTag(q), uint64(len(last.Values))), last.Values...), last.Chain.Key()...)
	} else {
		last = indextree.Entry{}
	}
	if q.Check {
		page.Check, p = v.comparison(PrefixRange(x.spec.Prefix), x, x.covered(q, last))
	}
	return page, p
}

// maxCheckedMatches limits the matches that OverdueMatches examines.
const maxCheckedMatches = MaxRangeItems + maxInOffset

// OverdueMatches is like [Store.Overdue] for the documents on which a query's page depends. If counted is set,
// it covers all documents that the page's Count includes. It returns false if there are too many to examine.
func (v *View) OverdueMatches(now WallTime, name string, q IndexQuery, counted bool) (keys []string, ok bool) {
	defer runtime.KeepAlive(v)
	if counted {
		q.After = nil
	}
	_, m, p := v.match(name, q)
	if p != nil {
		return nil, true // Query fails too
	}
	needed := m.count
	if !counted && q.Offset < needed {
		needed = min(needed, q.Offset+uint64(cmp.Or(q.Limit, DefaultRangeItems))+1) // one more match determines whether the page has a Next
	}
	if needed > maxCheckedMatches {
		return nil, false
	}
	for ; len(m.spans) > 0 && needed > 0 && len(keys) < datedPerRange; m.skip(1) {
		c := m.spans[0].first.Chain
		if l, _ := btrees.Of(v.rest.leases).Get(v.at(c).Lease()); l.expires() && mayBeDue(l.deadlineMS, now.MajorityMS) || l.real() && l.realMS <= now.horizon() {
			keys = append(keys, c.Key())
		} else {
			needed--
		}
	}
	return keys, true
}

// match checks a query and finds its results. The caller must keep the View alive while it uses them.
func (v *View) match(name string, q IndexQuery) (x *index, m matches, p *trivetpb.Problem) {
	x, p = v.currentIndex(name)
	if p != nil {
		return nil, m, p
	}
	if x.state != trivetpb.SnapshotIndex_READY {
		return nil, m, trivetpb.Problemf(trivetpb.Code_INDEX_NOT_READY, "index %q: %s", name, cmp.Or(v.failureText(x), "the build is in progress; retry when it is ready"))
	}
	if p := x.checkQuery(q); p != nil {
		return nil, m, p
	}
	var live *View
	if v.hasStale(x) {
		live = v
	}
	if m, p = x.match(q, live); p != nil {
		p = v.explainInvalidQuery(x, p)
	}
	return x, m, p
}

func (x *index) checkQuery(q IndexQuery) *trivetpb.Problem {
	const bad = trivetpb.Code_BAD_REQUEST
	bounded := q.Start != nil || q.StartAfter != nil || q.End != nil || q.EndAt != nil || q.Prefix != nil
	switch used := len(q.Equal) + int(cast.Bit(q.In != nil)+cast.Bit(bounded)); {
	case q.Limit < 0 || q.Limit > MaxRangeItems:
		return trivetpb.Problemf(bad, "the limit is %d; the maximum is %d", q.Limit, MaxRangeItems)
	case used > len(x.fields):
		return trivetpb.Problemf(bad, "the query restricts %d fields, but index %q has %d", used, x.spec.Name, len(x.fields))
	case q.Start != nil && q.StartAfter != nil:
		return trivetpb.Problemf(bad, `"start" cannot be combined with "start_after"`)
	case q.End != nil && q.EndAt != nil:
		return trivetpb.Problemf(bad, `"end" cannot be combined with "end_at"`)
	case q.Prefix != nil && x.spec.Fields[used-1].Type != trivetpb.IndexField_TEXT:
		return trivetpb.Problemf(bad, `"prefix" applies to field %q, which is not a text`, x.spec.Fields[used-1].Field)
	case len(q.Equal) <= x.each:
		return trivetpb.Problemf(bad, `index %q has an entry for each element of %q, so "equal" must give one value for that field`, x.spec.Name, x.spec.Fields[x.each].Field)
	case q.Offset > 0 && len(q.After) > 0:
		return trivetpb.Problemf(bad, `"offset" cannot be combined with "after": send it only for the first page`)
	case len(q.In) > MaxInValues:
		return trivetpb.Problemf(bad, `"in" has %d values; the maximum is %d`, len(q.In), MaxInValues)
	case q.In != nil && q.Offset > maxInOffset:
		return trivetpb.Problemf(bad, `the offset is %d; the maximum with "in" is %d: continue with "after" instead`, q.Offset, maxInOffset)
	}
	return nil
}

// positionTag returns the prefix of a page's Next, which lets resumeAt reject a position from another index or
// ordering.
func (x *index) positionTag(q IndexQuery) []byte {
	return binary.BigEndian.AppendUint32(nil, uint32(x.digest+cast.Bit(q.In != nil)*uint64(1+len(q.Equal))))
}

// resumeAt decodes q.After into a pivot entry, whose rank separates the earlier pages from the remaining
// results.
func (x *index) resumeAt(q IndexQuery) (e indextree.Entry, _ *trivetpb.Problem) {
	if len(q.After) == 0 {
		return e, nil
	}
	position, ours := bytes.CutPrefix(q.After, x.positionTag(q))
	size, n := binary.Uvarint(position)
	if !ours || n <= 0 || size > uint64(min(len(position)-n, indextree.MaxValuesBytes)) {
		return e, trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `"after" is not the "next" of a page of index %q with this query`, x.spec.Name)
	}
	key := string(position[n:][size:])
	if !q.Reverse {
		key += "\x00"
	}
	return indextree.Entry{Values: string(position[n:][:size]), Chain: keyindex.NewChain(key)}, nil
}

// bounds encodes a query. Its matches lie between prefix+start and prefix+end for one of the prefixes.
func (x *index) bounds(q IndexQuery) (prefixes []string, start, end string, p *trivetpb.Problem) {
	encode := func(field int, text []byte) string {
		f := x.spec.Fields[field]
		encoded, ok := encodeValue(f, text)
		if !ok {
			p = x.wrongQueryValue(f, text)
		}
		return encoded[:min(len(encoded), indextree.MaxValuesBytes)] // a truncated value is still longer than any entry, so it sorts the same
	}
	equal, next := "", len(q.Equal)
	for i, text := range q.Equal {
		equal += encode(i, text)
	}
	if q.In == nil {
		prefixes = []string{equal}
	} else {
		for _, text := range q.In {
			prefixes = append(prefixes, equal+encode(next, text))
		}
		slices.Sort(prefixes)
		prefixes, next = slices.Compact(prefixes), next+1
	}
	bound := func(text []byte, open string) string {
		if text == nil {
			return open
		}
		if x.spec.Fields[next].Type == trivetpb.IndexField_TIME && len(text) == len(`"2006-01-02"`) {
			text = slices.Concat(text[:len(text)-1], []byte("T00:00:00Z"), text[len(text)-1:])
		}
		return encode(next, text)
	}
	const beyond = "\xff" // no encoded value or UTF-8 character starts with this byte
	start, end = bound(q.Start, ""), bound(q.End, beyond)
	if q.StartAfter != nil {
		start = bound(q.StartAfter, "") + beyond
	}
	if q.EndAt != nil {
		end = bound(q.EndAt, "") + beyond
	}
	if q.Prefix != nil {
		begun := strings.TrimSuffix(encode(next, q.Prefix), jsondoc.TextEnd)
		start, end = max(start, begun), min(end, begun+beyond)
	}
	return prefixes, start, end, p
}

// matches iterates over a query's results.
type matches struct {
	// spans is sorted by first entry. None is empty.
	spans []*entrySpan
	step  int // -1 in reverse, otherwise 1
	// count includes stale entries.
	count uint64
	// live is the View in which an entry's key is looked up, to skip stale entries. It is nil if the index has
	// none.
	live *View
}

// exactCount returns the number of matches that are not stale.
func (m *matches) exactCount(x *index, q IndexQuery) (n uint64) {
	if m.live == nil {
		return m.count
	}
	q.After, q.Reverse = nil, false
	all, _ := x.match(q, nil)
	for _, s := range all.spans {
		for i := range s.left {
			n += cast.Bit(m.live.at(s.cursor.At(s.rank+i).Chain) != nil)
		}
	}
	return n
}

// entrySpan is a range of adjacent entries.
type entrySpan struct {
	cursor     indextree.Cursor
	rank, left int
	// first is the entry at rank, without the leading bytes that do not affect the order.
	first     indextree.Entry
	unordered int
}

// load reads the entry at s.rank into s.first.
func (s *entrySpan) load() {
	s.first = s.cursor.At(s.rank)
	s.first.Values = s.first.Values[s.unordered:]
}

// warm prefetches the documents of up to n next entries, which are scattered over the heap.
func (s *entrySpan) warm(n, step int) {
	var chains [keyindex.WarmKeys]*keyindex.Chain
	n = min(n, s.left, len(chains))
	for i, cursor := 0, s.cursor; i < n; i++ {
		chains[i] = cursor.At(s.rank + i*step).Chain
	}
	keyindex.WarmValues(chains[:n])
}

func (x *index) match(q IndexQuery, live *View) (m matches, _ *trivetpb.Problem) {
	prefixes, start, end, p := x.bounds(q)
	resume, invalid := x.resumeAt(q)
	if p = cmp.Or(p, invalid); p != nil {
		return m, p
	}
	m.step, m.live = 1-2*int(cast.Bit(q.Reverse)), live
	for _, prefix := range prefixes {
		from, to := x.entries.Rank(indextree.Entry{Values: prefix + start}), x.entries.Rank(indextree.Entry{Values: prefix + end})
		m.count += uint64(max(to-from, 0))
		if q.In == nil {
			prefix = "" // without In, q.After already contains the values of all fields
		}
		if resume.Chain != nil {
			if at := x.entries.Rank(indextree.Entry{Values: prefix + resume.Values, Chain: resume.Chain}); q.Reverse {
				to = min(to, at)
			} else {
				from = max(from, at)
			}
		}
		s := &entrySpan{cursor: x.entries.Cursor(), rank: from, left: to - from, unordered: len(prefix)}
		if q.Reverse {
			s.rank = to - 1
		}
		m.add(s)
	}
	return m, nil
}

func (m *matches) add(s *entrySpan) {
	for m.live != nil && s.left > 0 && m.live.at(s.cursor.At(s.rank).Chain) == nil {
		s.rank, s.left = s.rank+m.step, s.left-1
	}
	if s.left <= 0 {
		return
	}
	s.load()
	i, _ := slices.BinarySearchFunc(m.spans, s, func(a, b *entrySpan) int { return m.step * indextree.Compare(a.first, b.first) })
	m.spans = slices.Insert(m.spans, i, s)
}

// skip drops n results. With a single span and no stale entries it takes logarithmic time.
func (m *matches) skip(n uint64) {
	if len(m.spans) == 1 && m.live == nil && n < uint64(m.spans[0].left) {
		s := m.spans[0]
		s.rank, s.left = s.rank+m.step*int(n), s.left-int(n)
		s.load()
		return
	}
	for n > 0 && len(m.spans) > 0 {
		s, dropped := m.spans[0], 1
		if m.spans = slices.Delete(m.spans, 0, 1); len(m.spans) == 0 && m.live == nil {
			dropped = int(min(n, uint64(s.left)))
		}
		s.rank, s.left, n = s.rank+m.step*dropped, s.left-dropped, n-uint64(dropped)
		m.add(s)
	}
}
