package indextree

import (
	"cmp"
	"slices"
	"sort"
	"strings"
	"unsafe"

	"trivet/store/internal/keyindex"
)

// MaxValuesBytes is the maximum length of a stored entry's Values.
const MaxValuesBytes = keyindex.MaxRefNumber / builderPageEntries

// Entry sorts by its values, then by key. A key may have several entries.
type Entry struct {
	Values string
	// Chain is nil in a search's pivot, which sorts before all entries with its values.
	Chain *keyindex.Chain
}

// Compare returns the order of two entries.
func Compare(a, b Entry) int {
	if order := strings.Compare(a.Values, b.Values); order != 0 || a.Chain == b.Chain {
		return order
	}
	switch {
	case a.Chain == nil:
		return -1
	case b.Chain == nil:
		return +1
	}
	return cmp.Compare(a.Chain.Key(), b.Chain.Key())
}

// page is a list of entries in two allocations without pointers.
type page struct {
	// refs has each entry's chain, and the end of its values in text.
	refs []keyindex.Ref
	text []byte
}

func (p *page) start(i int) int {
	if i == 0 {
		return 0
	}
	return p.refs[i-1].Number()
}

// at returns an entry whose values are valid until the page changes.
func (p *page) at(i int) Entry { return Entry{p.values(i), p.refs[i].Chain()} }

func (p *page) values(i int) string {
	values := p.text[p.start(i):p.refs[i].Number()]
	return unsafe.String(unsafe.SliceData(values), len(values))
}

func (p *page) rank(e Entry) int {
	return sort.Search(len(p.refs), func(i int) bool { return Compare(p.at(i), e) >= 0 })
}

// place returns the position at which to insert e, and whether entries with equal values exist. Comparing keys
// misses the cache, so it first tries the position after those entries, which is correct for builds and for
// ascending keys.
func (p *page) place(e Entry) (i int, tied bool) {
	i = sort.Search(len(p.refs), func(i int) bool { return p.values(i) > e.Values })
	if tied = i > 0 && p.values(i-1) == e.Values; tied && p.refs[i-1].Chain().Key() >= e.Chain.Key() {
		i = p.rank(e)
	}
	return i, tied
}

// warm loads the page with overlapping cache misses, which a binary search would incur one after another.
// The sum only keeps the compiler from eliminating the loads.
//
//go:noinline
func (p *page) warm() (sum int) {
	const lineBytes, lineRefs, maxBytes = 64, 8, 4 << 10
	for i := 0; i < len(p.refs); i += lineRefs {
		sum += p.refs[i].Number()
	}
	for i := 0; i < len(p.text) && len(p.text) <= maxBytes; i += lineBytes {
		sum += int(p.text[i])
	}
	return sum
}

// shift adds by to the end offsets of the entries from i on.
func (p *page) shift(i, by int) {
	for refs := p.refs; i < len(refs) && by != 0; i++ {
		refs[i] = refs[i].Add(by)
	}
}

// slice returns a copy of the entries from i to j.
func (p *page) slice(i, j int) page {
	q := page{copyOf(p.refs[i:j], 0), copyOf(p.text[p.start(i):p.start(j)], 0)}
	q.shift(0, -p.start(i))
	return q
}

// copyOf copies s, with spare capacity for more elements plus an eighth of its length. Doubling, as append
// does, would exceed what the quota charges.
func copyOf[T any](s []T, more int) []T {
	return append(slices.Grow([]T(nil), len(s)+len(s)/8+more), s...)
}

// fitted returns s or a copy, with room for more elements and at most half of its capacity unused.
func fitted[T any](s []T, more int) []T {
	if needed := len(s) + more; needed > cap(s) || 2*needed < cap(s) {
		return copyOf(s, more)
	}
	return s
}

func (p *page) push(e Entry) {
	p.text = append(p.text, e.Values...)
	p.refs = append(p.refs, keyindex.NewRef(e.Chain, len(p.text)))
}

func (p *page) insert(e Entry) (tied bool) {
	p.warm()
	i, tied := p.place(e)
	size := len(e.Values)
	p.text = slices.Insert(fitted(p.text, size), p.start(i), unsafe.Slice(unsafe.StringData(e.Values), size)...)
	p.refs = slices.Insert(fitted(p.refs, 1), i, keyindex.NewRef(e.Chain, p.start(i)))
	p.shift(i, size)
	return tied
}

func (p *page) delete(e Entry) {
	p.warm()
	i := p.rank(e)
	if i == len(p.refs) || p.at(i) != e {
		panic("indextree: deletion of a missing entry") // otherwise the key's actual entry would stay, with a dangling pointer to its chain
	}
	p.text = fitted(slices.Delete(p.text, p.start(i), p.start(i+1)), 0)
	p.refs = fitted(slices.Delete(p.refs, i, i+1), 0)
	p.shift(i, -len(e.Values))
}
