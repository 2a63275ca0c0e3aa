package client

import (
	"iter"
	"slices"
	"sort"
)

// index is an immutable sorted set of items. with and without return a new index that shares the unchanged
// parts, so readers need no lock and see a single revision.
//
// It is an array of chunks of up to chunkItems items. An update copies one chunk and the array: about 4 KiB for
// ten thousand items, and 200 KiB for a million. A lookup is two binary searches. A hash map would be faster,
// but supports neither ranges nor lock-free reads. A balanced tree would copy less with millions of items, but
// needs three times the code and has more CPU cache misses at typical sizes.
type index struct {
	chunks []chunk
	count  int
}

// chunk is a non-empty run of items in key order. first duplicates the first key, so that the search for a
// chunk dereferences no items.
type chunk struct {
	first string
	items []*Item
}

const chunkItems = 256

// indexOf builds an index from items sorted by key.
func indexOf(items []*Item) *index {
	x := &index{count: len(items)}
	for part := range slices.Chunk(items, chunkItems/2) {
		x.chunks = append(x.chunks, chunk{part[0].Key, slices.Clone(part)})
	}
	return x
}

// chunkOf returns the position of the only chunk that can contain key, or -1 if key precedes all chunks.
func (x *index) chunkOf(key string) int {
	return sort.Search(len(x.chunks), func(i int) bool { return x.chunks[i].first > key }) - 1
}

// at returns the position of the key in the chunk, or its insertion point, and whether the key exists.
func (c *chunk) at(key string) (int, bool) {
	i := sort.Search(len(c.items), func(i int) bool { return c.items[i].Key >= key })
	return i, i < len(c.items) && c.items[i].Key == key
}

// get returns the item at a key; nil if there is none.
func (x *index) get(key string) *Item {
	n := x.chunkOf(key)
	if n < 0 {
		return nil
	}
	c := &x.chunks[n]
	if i, ok := c.at(key); ok {
		return c.items[i]
	}
	return nil
}

// between yields the items with start <= key < end. An empty end is unbounded.
func (x *index) between(start, end string) iter.Seq[*Item] {
	return func(yield func(*Item) bool) {
		n, i := max(x.chunkOf(start), 0), 0
		if len(x.chunks) > 0 {
			i, _ = x.chunks[n].at(start)
		}
		for ; n < len(x.chunks); n, i = n+1, 0 {
			for _, it := range x.chunks[n].items[i:] {
				if (end != "" && it.Key >= end) || !yield(it) {
					return
				}
			}
		}
	}
}

// with returns a copy of the index with the item added or replaced.
func (x *index) with(it *Item) *index {
	n := max(x.chunkOf(it.Key), 0)
	if len(x.chunks) == 0 {
		return indexOf([]*Item{it})
	}
	old := &x.chunks[n]
	i, there := old.at(it.Key)
	items := make([]*Item, 0, len(old.items)+1)
	items = append(append(items, old.items[:i]...), it)
	if there {
		i++
	}
	items = append(items, old.items[i:]...)
	next := &index{count: x.count}
	if !there {
		next.count++
	}
	if len(items) <= chunkItems {
		next.chunks = slices.Clone(x.chunks)
		next.chunks[n] = chunk{items[0].Key, items}
		return next
	}
	half := len(items) / 2
	next.chunks = make([]chunk, 0, len(x.chunks)+1)
	next.chunks = append(next.chunks, x.chunks[:n]...)
	next.chunks = append(next.chunks,
		chunk{items[0].Key, items[:half:half]}, chunk{items[half].Key, items[half:]})
	next.chunks = append(next.chunks, x.chunks[n+1:]...)
	return next
}

// without returns a copy of the index without the key. It drops an empty chunk, and merges a small one with its
// predecessor.
func (x *index) without(key string) *index {
	n := x.chunkOf(key)
	if n < 0 {
		return x
	}
	old := &x.chunks[n]
	i, there := old.at(key)
	if !there {
		return x
	}
	items := slices.Concat(old.items[:i], old.items[i+1:])
	next := &index{count: x.count - 1, chunks: make([]chunk, 0, len(x.chunks))}
	next.chunks = append(next.chunks, x.chunks[:n]...)
	if last := len(next.chunks) - 1; last >= 0 && len(next.chunks[last].items)+len(items) <= chunkItems/2 {
		items = slices.Concat(next.chunks[last].items, items)
		next.chunks = next.chunks[:last]
	}
	if len(items) > 0 {
		next.chunks = append(next.chunks, chunk{items[0].Key, items})
	}
	next.chunks = append(next.chunks, x.chunks[n+1:]...)
	return next
}
