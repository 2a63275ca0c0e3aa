package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"runtime"
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/conditions"
	"trivet/store/internal/indextree"
	"trivet/store/internal/keyindex"
)

// Limits of a query with In, which merges a range for each value.
const (
	MaxInValues = conditions.MaxInValues
	maxInOffset = 10_000
)

// IndexQuery selects a page of an index. Values are JSON scalars.
type IndexQuery struct {
	// Where, unless nil, has conditions that must all hold. It replaces the positional options, from Equal to Times.
	Where []*trivetpb.Condition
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
	Prefix []byte
	// Times lists the positions of fields that must have the type time.
	Times   []int
	Reverse bool
	// Limit is the maximum number of items; 0 means DefaultRangeItems.
	Limit int
	// Offset is the number of results to skip. It cannot be combined with After.
	Offset uint64
	// After is the Next of the previous page. It never expires.
	After []byte
	// NoCount omits the page's Count. Counting takes linear time just after a large delete.
	NoCount bool
	// CountOnly omits the page's Items and Next.
	CountOnly bool
	// Check requests the page's Check.
	Check bool
	// InBatch refuses to count with a filter, whose work has no bound.
	InBatch bool
	// Proceed is the Filter.Proceed of the query's filter.
	Proceed func() bool
}

// IndexPage is a page of documents in index order, with ties in key order. It holds at most
// 4 MiB of keys and values, or one item. With a filter, it ends once 4 MiB have been examined, so it can be empty and
// still have a Next.
type IndexPage struct {
	Items []Item
	// Next is nil on the last page.
	Next []byte
	// Count is the number of all matches, regardless of After, Offset and Limit.
	Count uint64
	// Examined is the number of documents that were read, even if the query then timed out.
	Examined uint64
	// FilteredBytes is the work of a page's filter, which counts toward its 4 MiB.
	FilteredBytes int
	// Check holds while the part of the index that the page covers is unchanged: from After to the last item, or to
	// the end if there is no Next. If there is one, more matches must still follow. With Count, it covers all matches.
	Check *trivetpb.Compare
}

const maxPageBytes = 4 << 20

// Query reads a page of an index. It fails if the View was opened at a past revision. The items' bytes must not
// be modified.
func (v *View) Query(name string, q IndexQuery) (page IndexPage, _ *trivetpb.Problem) {
	defer runtime.KeepAlive(v) // its key tree keeps the entries' chains alive
	x, m, p := v.match(name, &q)
	if p != nil {
		return page, p
	}
	var last indextree.Entry
	switch {
	case q.CountOnly:
	case m.filter == nil:
		last = v.readPage(&m, &q, &page)
	default:
		last = v.filterPage(&m, &q, &page)
	}
	if last.Chain != nil {
		page.Next = append(append(binary.AppendUvarint(x.positionTag(m.merged), uint64(len(last.Values))), last.Values...), last.Chain.Key()...)
	}
	switch {
	case q.NoCount:
	case m.filter == nil:
		page.Count = m.exactCount(x)
	default:
		page.Count, page.Examined = v.countFiltered(x, m.queryPlan)
	}
	if m.filter != nil {
		return page, m.filter.Problem()
	}
	if q.Check {
		page.Check, p = v.comparison(PrefixRange(x.spec.Prefix), x, x.covered(&q, m.queryPlan, last))
	}
	return page, p
}

// readPage sets the items of a query without a filter. It returns the last entry of the page, or the zero Entry if no
// other follows.
func (v *View) readPage(m *matches, q *IndexQuery, page *IndexPage) (last indextree.Entry) {
	m.skip(q.Offset)
	limit, size := cmp.Or(q.Limit, DefaultRangeItems), 0
	page.Items = slices.Grow(page.Items, min(limit, int(m.count)))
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
	if page.Examined = uint64(len(page.Items)); len(m.spans) == 0 {
		return indextree.Entry{}
	}
	return last
}

// filterPage is readPage for a query with a filter. The last entry is the last one that was examined.
func (v *View) filterPage(m *matches, q *IndexQuery, page *IndexPage) (last indextree.Entry) {
	limit, filter := cmp.Or(q.Limit, DefaultRangeItems), m.filter
	for ; len(m.spans) > 0 && len(page.Items) < limit && !filter.PageIsFull() && !filter.abandoned; m.skip(1) {
		if filter.examined%keyindex.WarmKeys == 0 && len(m.spans) == 1 {
			m.spans[0].warm(keyindex.WarmKeys, m.step)
		}
		last = m.spans[0].first
		if key, found := last.Chain.Key(), v.at(last.Chain); filter.Matches(key, found.Bytes()) {
			page.Items = append(page.Items, itemOf(key, found))
		}
	}
	if page.Examined, page.FilteredBytes = filter.examined, filter.bytes; len(m.spans) == 0 {
		return indextree.Entry{}
	}
	return last
}

// countFiltered returns the number of all matches of a query with a filter, and of the documents that it has examined.
// The order does not matter, so it does not merge the spans.
func (v *View) countFiltered(x *index, plan queryPlan) (count, examined uint64) {
	filter := plan.filter
	before := filter.examined
	for _, s := range x.match(plan, indextree.Entry{}, false, nil).spans {
		for s.left > 0 && !filter.abandoned {
			var room [keyindex.WarmKeys]*keyindex.Chain
			chains := s.peek(room[:], 1)
			count += v.countMatching(chains, filter)
			s.rank, s.left = s.rank+len(chains), s.left-len(chains)
		}
	}
	return count, filter.examined - before
}

// maxCheckedMatches limits the matches that OverdueMatches examines.
const maxCheckedMatches = MaxRangeItems + maxInOffset

// OverdueMatches is like [Store.Overdue] for the documents on which a query's page depends. If counted is set,
// it covers all documents that the page's Count includes. It returns false if there are too many to examine,
// or if the query has a filter, whose page may depend on any number of entries.
func (v *View) OverdueMatches(now WallTime, name string, q IndexQuery, counted bool) (keys []string, ok bool) {
	defer runtime.KeepAlive(v)
	if counted {
		q.After = nil
	}
	_, m, p := v.match(name, &q)
	if p != nil {
		return nil, true // Query fails too
	}
	if m.filter != nil {
		return nil, false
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
func (v *View) match(name string, q *IndexQuery) (x *index, m matches, p *trivetpb.Problem) {
	x, p = v.currentIndex(name)
	if p != nil {
		return nil, m, p
	}
	if x.state != trivetpb.SnapshotIndex_READY {
		return nil, m, trivetpb.Problemf(trivetpb.Code_INDEX_NOT_READY, "index %q: %s", name, cmp.Or(v.failureText(x), "the build is in progress; retry when it is ready"))
	}
	plan, p := x.plan(q)
	if p != nil {
		return nil, m, v.explainInvalidQuery(x, p)
	}
	resume, p := x.resumeAt(q, plan.merged)
	if p != nil {
		return nil, m, p
	}
	var live *View
	if v.hasStale(x) {
		live = v
	}
	return x, x.match(plan, resume, q.Reverse, live), nil
}

// positionTag returns the prefix of a page's Next, which lets resumeAt reject a position from another index or
// ordering.
func (x *index) positionTag(merged int) []byte {
	return binary.BigEndian.AppendUint32(nil, uint32(x.digest+uint64(merged)))
}

// resumeAt decodes q.After into a pivot entry, whose rank separates the earlier pages from the remaining
// results.
func (x *index) resumeAt(q *IndexQuery, merged int) (e indextree.Entry, _ *trivetpb.Problem) {
	if len(q.After) == 0 {
		return e, nil
	}
	position, ours := bytes.CutPrefix(q.After, x.positionTag(merged))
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

// matches iterates over the entries in a query's ranges. The caller applies the filter.
type matches struct {
	queryPlan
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
func (m *matches) exactCount(x *index) (n uint64) {
	if m.live == nil {
		return m.count
	}
	for _, s := range x.match(m.queryPlan, indextree.Entry{}, false, nil).spans {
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
	keyindex.WarmValues(s.peek(chains[:min(n, len(chains))], step))
}

// peek fills chains with those of the next entries, and returns the part that it has filled.
func (s *entrySpan) peek(chains []*keyindex.Chain, step int) []*keyindex.Chain {
	chains = chains[:min(len(chains), s.left)]
	for i, cursor := 0, s.cursor; i < len(chains); i++ {
		chains[i] = cursor.At(s.rank + i*step).Chain
	}
	return chains
}

// match returns the entries of a plan that follow resume, which is the zero Entry for the first page.
func (x *index) match(plan queryPlan, resume indextree.Entry, reverse bool, live *View) matches {
	m := matches{queryPlan: plan, step: 1 - 2*int(cast.Bit(reverse)), live: live}
	for _, prefix := range plan.prefixes {
		from, to := x.entries.Rank(indextree.Entry{Values: prefix + plan.start}), x.entries.Rank(indextree.Entry{Values: prefix + plan.end})
		m.count += uint64(max(to-from, 0))
		if plan.merged == 0 {
			prefix = "" // without "in", resume already contains the values of all fields
		}
		if resume.Chain != nil {
			if at := x.entries.Rank(indextree.Entry{Values: prefix + resume.Values, Chain: resume.Chain}); reverse {
				to = min(to, at)
			} else {
				from = max(from, at)
			}
		}
		s := &entrySpan{cursor: x.entries.Cursor(), rank: from, left: to - from, unordered: len(prefix)}
		if reverse {
			s.rank = to - 1
		}
		m.add(s)
	}
	return m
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
