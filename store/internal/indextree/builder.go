package indextree

import (
	"cmp"
	"iter"
	"slices"
)

const builderPageEntries = 512

// Builder builds a Tree faster than insertions do. The zero value is empty.
type Builder struct {
	full []page
	last page
}

// Add adds an entry, and copies its values. Entries must be distinct and come in key order, and the
// values of one must not be a proper prefix of another's.
func (b *Builder) Add(e Entry) {
	if b.last.push(e); len(b.last.refs) == builderPageEntries {
		b.full = append(b.full, page{slices.Clone(b.last.refs), slices.Clone(b.last.text)})
		b.last = page{b.last.refs[:0], b.last.text[:0]}
	}
}

func (b *Builder) at(it item) Entry {
	return b.full[it.number/builderPageEntries].at(int(it.number % builderPageEntries))
}

// item is the number of an added entry, with the eight bytes of its values that the current pass sorts by.
type item struct{ word, number uint64 }

// Tree returns the entries as a tree, and empties b.
func (b *Builder) Tree() *Tree {
	t, items := New(), make([]item, len(b.full)*builderPageEntries+len(b.last.refs))
	if len(items) == 0 {
		return t
	}
	b.full = append(b.full, b.last)
	for i := range items {
		items[i].number = uint64(i)
	}
	b.sort(items, make([]item, len(items)), 0)
	var level []child
	var p page
	var last Entry
	for part := range evenParts(items) {
		var entries [maxWidth]Entry
		for i, it := range part { // a separate loop lets the cache misses overlap
			entries[i] = b.at(it)
		}
		p = page{p.refs[:0], p.text[:0]}
		for _, e := range entries[:len(part)] {
			p.push(e)
		}
		c := child{count: len(part), node: &node{page: p.slice(0, len(part))}}
		if level != nil {
			c.bound = between(last, entries[0])
		}
		level, last = append(level, c), entries[len(part)-1]
	}
	for len(level) > 1 {
		var parents []child
		for part := range evenParts(level) {
			parents = append(parents, t.parent(part))
		}
		level = parents
	}
	t.root, *b = level[0], Builder{}
	return t
}

// evenParts divides s into parts of nearly equal size, one per node. Each fills at most 7/8 of a node, to leave
// room for insertions.
func evenParts[T any](s []T) iter.Seq[[]T] {
	const width = maxWidth * 7 / 8
	return func(yield func([]T) bool) {
		for parts := (len(s) + width - 1) / width; parts > 0 && yield(s[:len(s)/parts]); parts-- {
			s = s[len(s)/parts:]
		}
	}
}

// sort stably sorts items whose values agree in their first depth bytes. A comparison sort of the
// entries would miss the cache at every step.
func (b *Builder) sort(items, spare []item, depth int) {
	if len(items) < 2 || len(b.at(items[0]).Values) <= depth {
		return
	}
	var differing uint64
	for i := range items {
		items[i].word = headOf(b.at(items[i]).Values[depth:])
		differing |= items[i].word ^ items[0].word
	}
	sortWords(items, spare[:len(items)], differing)
	for len(items) > 0 {
		equal := 1
		for equal < len(items) && items[equal].word == items[0].word {
			equal++
		}
		b.sort(items[:equal], spare, depth+8)
		items = items[equal:]
	}
}

// sortWords stably sorts items by word. Unless there are few items, it uses a radix sort that skips the bytes
// in which all words agree.
func sortWords(items, spare []item, differing uint64) {
	if len(items) < 64 {
		slices.SortFunc(items, func(a, b item) int { return cmp.Or(cmp.Compare(a.word, b.word), cmp.Compare(a.number, b.number)) })
		return
	}
	from, to := items, spare
	for shift := 0; shift < 64; shift += 8 {
		if byte(differing>>shift) == 0 {
			continue
		}
		var next [256]int
		for _, it := range from {
			next[byte(it.word>>shift)]++
		}
		sum := 0
		for i, count := range next {
			next[i], sum = sum, sum+count
		}
		for _, it := range from {
			digit := byte(it.word >> shift)
			to[next[digit]] = it
			next[digit]++
		}
		from, to = to, from
	}
	copy(items, from)
}
