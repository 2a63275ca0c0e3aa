package agetree

import (
	"slices"
	"sort"

	"trivet/store/internal/keyindex"
)

// Cursor visits the keys of some trees by ascending revision, and those of the same revision in key order. The zero
// value has no keys. A change of one of its trees invalidates it.
type Cursor struct {
	// trees has those with remaining keys, sorted by their next key. They cannot share a heap, because their keys
	// interleave.
	trees []treeCursor
}

// Add adds the keys of a tree that are in the ranges, which must be disjoint.
func (c *Cursor) Add(t *Tree, ranges []Range) {
	var added treeCursor
	for _, r := range ranges {
		added.add(t.root, r)
	}
	added.settle()
	c.insert(added)
}

// Key returns the current key and its revision, or nil after the last key.
func (c *Cursor) Key() (*keyindex.Chain, uint64) {
	if len(c.trees) == 0 {
		return nil, 0
	}
	first := c.trees[0].heap[0]
	return first.node.chain, first.revision
}

// Next moves past the current key, which must exist.
func (c *Cursor) Next() {
	first := c.trees[0]
	c.trees = slices.Delete(c.trees, 0, 1)
	first.next()
	c.insert(first)
}

func (c *Cursor) insert(t treeCursor) {
	if len(t.heap) > 0 {
		i := sort.Search(len(c.trees), func(i int) bool { return t.heap[0].before(c.trees[i].heap[0]) })
		c.trees = slices.Insert(c.trees, i, t)
	}
}

// treeCursor is a Cursor for one tree.
type treeCursor struct {
	// heap divides the remaining keys into parts. Its first part is a single key, if there is any.
	heap []part
}

// part is one node, or its whole subtree. Parts do not interleave in key order, so any key of each orders them.
type part struct {
	node     *node
	revision uint64 // the lowest
	whole    bool
}

func (p part) before(o part) bool {
	return p.revision < o.revision || p.revision == o.revision && p.node.chain.Key() < o.node.chain.Key()
}

func (c *treeCursor) next() {
	last := len(c.heap) - 1
	c.heap[0], c.heap = c.heap[last], c.heap[:last]
	c.sink()
	c.settle()
}

// add adds the keys of a subtree that are in a range.
func (c *treeCursor) add(n *node, r Range) {
	switch {
	case n == nil:
	case r == Range{}:
		c.push(part{n, n.oldest, true})
	case n.chain.Key() < r.Start:
		c.add(n.right, r)
	case r.End != "" && n.chain.Key() >= r.End:
		c.add(n.left, r)
	default:
		c.push(part{n, n.revision, false})
		c.add(n.left, Range{Start: r.Start})
		c.add(n.right, Range{End: r.End})
	}
}

// settle divides the first part until it is a single key.
func (c *treeCursor) settle() {
	for len(c.heap) > 0 && c.heap[0].whole {
		n := c.heap[0].node
		c.heap[0] = part{n, n.revision, false}
		c.sink()
		c.add(n.left, Range{})
		c.add(n.right, Range{})
	}
}

// push and sink keep the heap ordered. Package container/heap would allocate for each part.
func (c *treeCursor) push(p part) {
	if c.heap == nil {
		c.heap = make([]part, 0, 64)
	}
	c.heap = append(c.heap, p)
	for h, i := c.heap, len(c.heap)-1; i > 0 && h[i].before(h[(i-1)/2]); i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
}

func (c *treeCursor) sink() {
	for h, i, child := c.heap, 0, 1; child < len(h); i, child = child, 2*child+1 {
		if child+1 < len(h) && h[child+1].before(h[child]) {
			child++
		}
		if !h[child].before(h[i]) {
			return
		}
		h[i], h[child] = h[child], h[i]
	}
}
