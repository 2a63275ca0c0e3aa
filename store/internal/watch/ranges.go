package watch

import (
	"cmp"
	"hash/maphash"
)

// rangeTree is an interval tree of the groups whose range is neither a key nor a prefix. It is a treap ordered
// by start, then end. Each node records the maximum end in its subtree, so a lookup skips subtrees that start
// after the key or end before it. Priorities come from a randomly seeded hash, so no choice or order of ranges
// can unbalance the tree. The shape does not affect the results.
type rangeTree struct{ root *rangeNode }

type rangeNode struct {
	group       *group
	priority    uint64
	left, right *rangeNode
	// maxEnd is the maximum end in the subtree. unbounded is set if any of its ranges has no end.
	maxEnd    string
	unbounded bool
}

var rangeSeed = maphash.MakeSeed()

// find appends the groups in the subtree whose range contains the key.
func (n *rangeNode) find(key string, to []*group) []*group {
	for n != nil && (n.unbounded || key < n.maxEnd) {
		to = n.left.find(key, to)
		if key < n.group.start {
			return to
		}
		if n.group.contains(key) {
			to = append(to, n.group)
		}
		n = n.right
	}
	return to
}

func (t *rangeTree) add(g *group) {
	t.root = t.root.add(&rangeNode{group: g, priority: maphash.String(rangeSeed, g.id)})
}

func (t *rangeTree) remove(g *group) { t.root = t.root.remove(g) }

// compare orders groups by start, then by end.
func (g *group) compare(other *group) int {
	return cmp.Or(cmp.Compare(g.start, other.start), cmp.Compare(g.end, other.end))
}

func (n *rangeNode) add(added *rangeNode) *rangeNode {
	switch {
	case n == nil:
		return added.updateBounds()
	case added.priority > n.priority:
		added.left, added.right = n.split(added.group)
		return added.updateBounds()
	case added.group.compare(n.group) < 0:
		n.left = n.left.add(added)
	default:
		n.right = n.right.add(added)
	}
	return n.updateBounds()
}

// split splits the tree into the groups before g and those after it.
func (n *rangeNode) split(g *group) (before, after *rangeNode) {
	if n == nil {
		return nil, nil
	}
	if n.group.compare(g) < 0 {
		n.right, after = n.right.split(g)
		return n.updateBounds(), after
	}
	before, n.left = n.left.split(g)
	return before, n.updateBounds()
}

func (n *rangeNode) remove(g *group) *rangeNode {
	switch {
	case n.group == g:
		return n.left.merge(n.right)
	case g.compare(n.group) < 0:
		n.left = n.left.remove(g)
	default:
		n.right = n.right.remove(g)
	}
	return n.updateBounds()
}

// merge joins two trees. All groups in other must sort after those in n.
func (n *rangeNode) merge(other *rangeNode) *rangeNode {
	switch {
	case n == nil:
		return other
	case other == nil:
		return n
	case n.priority > other.priority:
		n.right = n.right.merge(other)
		return n.updateBounds()
	}
	other.left = n.merge(other.left)
	return other.updateBounds()
}

// updateBounds recomputes maxEnd and unbounded from the node's group and children, and returns n.
func (n *rangeNode) updateBounds() *rangeNode {
	n.maxEnd, n.unbounded = n.group.end, n.group.end == ""
	for _, below := range [...]*rangeNode{n.left, n.right} {
		if below != nil {
			n.unbounded = n.unbounded || below.unbounded
			n.maxEnd = max(n.maxEnd, below.maxEnd)
		}
	}
	return n
}
