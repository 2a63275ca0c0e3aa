// Package agetree finds the total size and the least recently used keys of any key range, in logarithmic time.
package agetree

import (
	"math"
	"math/rand/v2"
	"strings"

	"trivet/store/internal/keyindex"
)

// Size describes a set of keys: their bytes, and how many of them have a lease.
type Size struct{ Bytes, Leases uint64 }

// Plus returns the size of two disjoint sets.
func (s Size) Plus(o Size) Size { return Size{s.Bytes + o.Bytes, s.Leases + o.Leases} }

// Minus returns the size without a subset.
func (s Size) Minus(o Size) Size { return Size{s.Bytes - o.Bytes, s.Leases - o.Leases} }

// Range holds the keys from Start up to End. An empty End is unbounded.
type Range struct{ Start, End string }

// Tree holds keys with their revisions and sizes. The zero value is empty. Reads may run concurrently with each
// other.
//
// It is a treap: sorted by key, and a heap by random priority, which balances it. Its shape therefore
// differs between members, but no result depends on the shape.
type Tree struct{ root *node }

// NodeBytes is the memory that a Tree needs for each key.
const NodeBytes = 64

type node struct {
	chain       *keyindex.Chain
	left, right *node
	revision    uint64
	// oldest, allBytes and allLeases cover the subtree.
	oldest, allBytes        uint64
	allLeases               uint32
	bytes, leases, priority uint32
}

// Insert adds a key, which must not be present.
func (t *Tree) Insert(c *keyindex.Chain, revision uint64, size Size) {
	added := &node{chain: c, revision: revision, bytes: uint32(size.Bytes), leases: uint32(size.Leases), priority: rand.Uint32()}
	key, link := c.Key(), &t.root
	for n := *link; n != nil && n.priority > added.priority; n = *link {
		n.oldest, n.allBytes, n.allLeases = min(n.oldest, revision), n.allBytes+size.Bytes, n.allLeases+added.leases
		if link = &n.right; key < n.chain.Key() {
			link = &n.left
		}
	}
	added.left, added.right = (*link).split(key)
	*link = added.update()
}

// Delete removes a key, which must be present.
func (t *Tree) Delete(key string) { t.root = t.root.without(key) }

func (n *node) without(key string) *node {
	switch strings.Compare(key, n.chain.Key()) {
	case -1:
		n.left = n.left.without(key)
	case +1:
		n.right = n.right.without(key)
	default:
		return join(n.left, n.right)
	}
	return n.update()
}

// SetRevision changes the revision of a key, which must be present.
func (t *Tree) SetRevision(key string, revision uint64) { t.root.setRevision(key, revision) }

func (n *node) setRevision(key string, revision uint64) {
	switch strings.Compare(key, n.chain.Key()) {
	case -1:
		n.left.setRevision(key, revision)
	case +1:
		n.right.setRevision(key, revision)
	default:
		n.revision = revision
	}
	n.update()
}

// Move moves the keys of a range to another tree, in logarithmic time. The range must have an end, and
// at most one of the trees may have keys in it.
func (t *Tree) Move(r Range, to *Tree) {
	if t.Size(r) == (Size{}) {
		return
	}
	below, rest := t.root.split(r.Start)
	moved, above := rest.split(r.End)
	t.root = join(below, above)
	below, above = to.root.split(r.Start)
	to.root = join(join(below, moved), above)
}

// Size returns the size of the keys in a range.
func (t *Tree) Size(r Range) Size {
	size, _ := t.root.measure(r)
	return size
}

// Oldest returns the key of a range with the lowest revision, or nil if the range is empty. Among keys of the
// same revision, it returns the first.
func (t *Tree) Oldest(r Range) *keyindex.Chain {
	_, oldest := t.root.measure(r)
	return t.root.first(r, oldest)
}

// measure returns the size and the lowest revision of the keys in a range.
func (n *node) measure(r Range) (Size, uint64) {
	switch {
	case n == nil:
		return Size{}, math.MaxUint64
	case r == Range{}:
		return Size{n.allBytes, uint64(n.allLeases)}, n.oldest
	case n.chain.Key() < r.Start:
		return n.right.measure(r)
	case r.End != "" && n.chain.Key() >= r.End:
		return n.left.measure(r)
	}
	left, oldestLeft := n.left.measure(Range{Start: r.Start})
	right, oldestRight := n.right.measure(Range{End: r.End})
	return Size{uint64(n.bytes), uint64(n.leases)}.Plus(left).Plus(right), min(n.revision, oldestLeft, oldestRight)
}

// first returns the first key in a range whose revision is at most the given one, or nil.
func (n *node) first(r Range, revision uint64) *keyindex.Chain {
	switch {
	case n == nil || n.oldest > revision:
		return nil
	case n.chain.Key() < r.Start:
		return n.right.first(r, revision)
	case r.End != "" && n.chain.Key() >= r.End:
		return n.left.first(r, revision)
	}
	if c := n.left.first(r, revision); c != nil {
		return c
	}
	if n.revision <= revision {
		return n.chain
	}
	return n.right.first(r, revision)
}

// update recomputes the subtree's totals after a change of n's children, and returns n.
func (n *node) update() *node {
	n.oldest, n.allBytes, n.allLeases = n.revision, uint64(n.bytes), n.leases
	for _, child := range [...]*node{n.left, n.right} {
		if child != nil {
			n.oldest, n.allBytes, n.allLeases = min(n.oldest, child.oldest), n.allBytes+child.allBytes, n.allLeases+child.allLeases
		}
	}
	return n
}

// split divides a subtree into the keys below key and the rest.
func (n *node) split(key string) (below, rest *node) {
	if n == nil {
		return nil, nil
	}
	if n.chain.Key() < key {
		n.right, rest = n.right.split(key)
		return n.update(), rest
	}
	below, n.left = n.left.split(key)
	return below, n.update()
}

// join is the inverse of split.
func join(below, rest *node) *node {
	switch {
	case below == nil:
		return rest
	case rest == nil:
		return below
	case below.priority > rest.priority:
		below.right = join(below.right, rest)
		return below.update()
	}
	rest.left = join(below, rest.left)
	return rest.update()
}
