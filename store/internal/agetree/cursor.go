package agetree

import "trivet/store/internal/keyindex"

// Cursor visits keys by ascending revision, and those of the same revision in key order. A change of its Tree
// invalidates it.
type Cursor struct {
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

// ByAge returns a cursor at the oldest key of the ranges, which must be disjoint.
func (t *Tree) ByAge(ranges []Range) Cursor {
	var c Cursor
	if t.root != nil {
		c.heap = make([]part, 0, 64)
	}
	for _, r := range ranges {
		c.add(t.root, r)
	}
	c.settle()
	return c
}

// Key returns the current key and its revision, or nil after the last key.
func (c *Cursor) Key() (*keyindex.Chain, uint64) {
	if len(c.heap) == 0 {
		return nil, 0
	}
	return c.heap[0].node.chain, c.heap[0].revision
}

// Next moves past the current key, which must exist.
func (c *Cursor) Next() {
	last := len(c.heap) - 1
	c.heap[0], c.heap = c.heap[last], c.heap[:last]
	c.sink()
	c.settle()
}

// add adds the keys of a subtree that are in a range.
func (c *Cursor) add(n *node, r Range) {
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
func (c *Cursor) settle() {
	for len(c.heap) > 0 && c.heap[0].whole {
		n := c.heap[0].node
		c.heap[0] = part{n, n.revision, false}
		c.sink()
		c.add(n.left, Range{})
		c.add(n.right, Range{})
	}
}

// push and sink keep the heap ordered. Package container/heap would allocate for each part.
func (c *Cursor) push(p part) {
	c.heap = append(c.heap, p)
	for h, i := c.heap, len(c.heap)-1; i > 0 && h[i].before(h[(i-1)/2]); i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
}

func (c *Cursor) sink() {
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
