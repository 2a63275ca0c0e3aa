// Package datetree finds the keys of a range that are past their deadlines, in logarithmic time for
// each, however many other keys the range has.
package datetree

import (
	"iter"
	"math"
	"math/rand/v2"
	"strings"
)

// Date is a key's deadline, and the lease that ends then.
type Date struct{ Deadline, Lease uint64 }

// Tree maps keys to dates. The zero value is empty. Reads may run concurrently with each other.
//
// It is a treap: sorted by key, and a heap by random priority, which balances it. Its shape therefore
// differs between members, but no result depends on the shape.
type Tree struct{ root *node }

type node struct {
	key  string
	date Date
	// earliest is the minimum deadline of the subtree.
	earliest, priority uint64
	left, right        *node
}

// Get returns a key's date, and whether it has one.
func (t *Tree) Get(key string) (Date, bool) {
	for n := t.root; n != nil; {
		switch strings.Compare(key, n.key) {
		case -1:
			n = n.left
		case +1:
			n = n.right
		default:
			return n.date, true
		}
	}
	return Date{}, false
}

// Insert adds a key, which must not be present.
func (t *Tree) Insert(key string, d Date) {
	added, link := &node{key: key, date: d, priority: rand.Uint64()}, &t.root
	for n := *link; n != nil && n.priority > added.priority; n = *link {
		n.earliest = min(n.earliest, d.Deadline)
		if link = &n.right; key < n.key {
			link = &n.left
		}
	}
	added.left, added.right = (*link).split(key)
	*link = added.update()
}

// Update changes the date of a key, which must be present. It does not change the tree's shape.
func (t *Tree) Update(key string, d Date) { t.root.set(key, d) }

// set changes a key's date in a subtree, and reports whether the subtree's earliest deadline has changed.
func (n *node) set(key string, d Date) bool {
	old := n.date.Deadline
	switch strings.Compare(key, n.key) {
	case -1:
		if !n.left.set(key, d) {
			return false
		}
	case +1:
		if !n.right.set(key, d) {
			return false
		}
	default:
		if n.date = d; min(old, d.Deadline) > n.earliest {
			return false
		}
	}
	before := n.earliest
	return n.update().earliest != before
}

// Earliest returns the earliest deadline, or math.MaxUint64 if the tree is empty.
func (t *Tree) Earliest() uint64 {
	if t.root == nil {
		return math.MaxUint64
	}
	return t.root.earliest
}

// First returns the date of the lowest key among those with the earliest deadline. The tree must not be empty.
func (t *Tree) First() Date {
	for n := t.root; ; {
		switch {
		case n.left != nil && n.left.earliest == n.earliest:
			n = n.left
		case n.date.Deadline == n.earliest:
			return n.date
		default:
			n = n.right
		}
	}
}

// Delete removes a key, if it is present.
func (t *Tree) Delete(key string) { remove(&t.root, key) }

// remove deletes a key from a subtree, and reports whether its earliest deadline may have changed.
func remove(link **node, key string) (changed bool) {
	n := *link
	if n == nil {
		return false
	}
	switch strings.Compare(key, n.key) {
	case -1:
		changed = remove(&n.left, key)
	case +1:
		changed = remove(&n.right, key)
	default:
		*link = join(n.left, n.right)
		return true
	}
	before := n.earliest
	return changed && n.update().earliest != before
}

// Due yields in order the keys from start up to end whose deadline is at most now. An empty end is unbounded.
func (t *Tree) Due(start, end string, now uint64) iter.Seq[string] {
	return func(yield func(string) bool) { t.root.due(start, end, now, yield) }
}

func (n *node) due(start, end string, now uint64, yield func(string) bool) bool {
	switch {
	case n == nil || n.earliest > now:
		return true
	case n.key < start:
		return n.right.due(start, end, now, yield)
	case end != "" && n.key >= end:
		return n.left.due(start, end, now, yield)
	}
	return n.left.due(start, end, now, yield) && (n.date.Deadline > now || yield(n.key)) && n.right.due(start, end, now, yield)
}

// update recomputes earliest after a change of n's children, and returns n.
func (n *node) update() *node {
	n.earliest = n.date.Deadline
	for _, child := range [...]*node{n.left, n.right} {
		if child != nil {
			n.earliest = min(n.earliest, child.earliest)
		}
	}
	return n
}

// split divides a subtree into the keys below key and the rest.
func (n *node) split(key string) (below, rest *node) {
	if n == nil {
		return nil, nil
	}
	if n.key < key {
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
