package keyindex

import "slices"

// Tree is a copy-on-write B+ tree of all chains in key order, including tombstones until they are cut. A copy
// costs O(1); adding or removing a key then copies the nodes that it touches. Concurrent reads are safe while
// the tree is not modified. Like a map, a Tree is a reference, and the zero Tree is not usable.
//
// Nodes hold only pointers to chains. Adding each key's string header would triple their size without saving a
// memory load in comparisons.
//
// A full node spills into a sibling before it splits. Keys often arrive in order, and always do from a
// snapshot, so a tree that only splits, such as tidwall/btree, would leave its nodes half empty.
type Tree struct{ *tree }

type tree struct {
	root *node
	// owner marks the nodes that this tree shares with no copy.
	owner *owner
}

// owner has a nonzero size, so that each has a distinct address.
type owner byte

// node is a leaf if it has no children. In an inner node, chains holds the first chain of each child's subtree.
// Only the root may have fewer than minChains.
type node struct {
	owner    *owner
	size     int // chains in the subtree
	chains   []*Chain
	children []*node
	// room is the backing array of chains. If it were allocated separately, the small nodes would share pages
	// with garbage, and keep them from being returned to the OS.
	room [maxChains]*Chain
}

// maxChains makes a node exactly MaxRecord bytes.
const maxChains, minChains = 56, 14

// NewTree returns an empty tree.
func NewTree() Tree { return Tree{&tree{root: &node{}, owner: new(owner)}} }

// Copy returns a copy-on-write clone. It counts as a write to t, but may run concurrently with
// reads.
func (t Tree) Copy() Tree {
	t.owner = new(owner)
	return Tree{&tree{root: t.root, owner: new(owner)}}
}

// newNode returns a node owned by t, with copies of the slices. The caller must set its size.
func (t *tree) newNode(chains []*Chain, children []*node) *node {
	n := &node{owner: t.owner}
	n.chains = append(n.room[:0], chains...)
	if children != nil {
		n.children = append(make([]*node, 0, maxChains), children...)
	}
	return n
}

// own returns *place for modification. If another tree shares the node, it is first replaced with a copy.
func (t *tree) own(place **node) *node {
	if n := *place; n.owner != t.owner {
		*place = t.newNode(n.chains, n.children)
		(*place).size = n.size
	}
	return *place
}

// upTo returns the number of the node's chains whose key is at most key.
func (n *node) upTo(key string) int {
	low, high := 0, len(n.chains)
	for low < high {
		if middle := (low + high) / 2; n.chains[middle].Key() <= key {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

// Add adds a chain whose key is not in the tree.
func (t Tree) Add(c *Chain) { t.add(c, func(n *node) int { return n.upTo(c.Key()) }) }

// AddLast is Add for a key greater than all others.
func (t Tree) AddLast(c *Chain) { t.add(c, func(n *node) int { return len(n.chains) }) }

// add inserts c, making room in full nodes on the way down. before returns how many of a node's chains precede
// c.
func (t *tree) add(c *Chain, before func(*node) int) {
	if old := t.root; len(old.chains) == maxChains {
		t.root = t.newNode(old.chains[:1], []*node{old})
		t.root.size = old.size
	}
	n := t.own(&t.root)
	for ; n.children != nil; n = t.own(&n.children[t.enter(n, c, before)]) {
		n.size++
	}
	n.size++
	n.chains = slices.Insert(n.chains, before(n), c)
}

// enter returns the index of the child of n that c belongs in, after making sure that it is not full.
func (t *tree) enter(n *node, c *Chain, before func(*node) int) int {
	at := before(n)
	if i := max(at-1, 0); len(n.children[i].chains) == maxChains {
		t.makeRoom(n, i)
		at = before(n)
	}
	if at == 0 {
		n.chains[0] = c
	}
	return max(at-1, 0)
}

// makeRoom moves part of the full child i to a sibling, which it creates if neither has space. Afterwards,
// neither node is full.
func (t *tree) makeRoom(n *node, i int) {
	hasRoom := func(i int) bool { return i >= 0 && i < len(n.children) && len(n.children[i].chains) <= maxChains-2 }
	if hasRoom(i - 1) {
		i--
	} else if !hasRoom(i + 1) {
		n.children = slices.Insert(n.children, i+1, t.newNode(nil, n.children[i].children[:0]))
		n.chains = slices.Insert(n.chains, i+1, nil)
	}
	t.share(n, i)
}

// share rebalances the children i and i+1 of n evenly, or merges them if together they have at most
// maxChains-minChains chains.
func (t *tree) share(n *node, i int) {
	left, right := t.own(&n.children[i]), t.own(&n.children[i+1])
	keep, size := len(left.chains)+len(right.chains), left.size+right.size
	if keep > maxChains-minChains {
		keep /= 2
	}
	left.chains, right.chains = divide(left.chains, right.chains, keep)
	if left.size = keep; left.children != nil {
		left.children, right.children = divide(left.children, right.children, keep)
		left.size = 0
		for _, child := range left.children {
			left.size += child.size
		}
	}
	if right.size = size - left.size; right.size > 0 {
		n.chains[i+1] = right.chains[0]
	} else {
		n.chains, n.children = slices.Delete(n.chains, i+1, i+2), slices.Delete(n.children, i+1, i+2)
	}
}

// divide moves elements between the end of left and the start of right, until left has keep elements.
func divide[T any](left, right []T, keep int) ([]T, []T) {
	if more := keep - len(left); more > 0 {
		left = append(left, right[:more]...)
		return left, slices.Delete(right, 0, more)
	}
	right = slices.Insert(right, 0, left[keep:]...)
	return slices.Delete(left, keep, len(left)), right
}

// Remove removes a chain, which must be in the tree.
func (t Tree) Remove(c *Chain) {
	t.remove(t.own(&t.root), c)
	if len(t.root.children) == 1 {
		t.root = t.root.children[0]
	}
}

func (t *tree) remove(n *node, c *Chain) {
	n.size--
	if n.children == nil {
		i := slices.Index(n.chains, c)
		n.chains = slices.Delete(n.chains, i, i+1)
		return
	}
	i := n.upTo(c.Key()) - 1
	child := t.own(&n.children[i])
	t.remove(child, c)
	if n.chains[i] = child.chains[0]; len(child.chains) < minChains {
		t.share(n, max(i-1, 0))
	}
}

// Find returns the chain of key, or nil.
func (t Tree) Find(key string) *Chain {
	for n := t.root; ; {
		switch i := n.upTo(key) - 1; {
		case i >= 0 && n.chains[i].Key() == key:
			return n.chains[i]
		case i < 0 || n.children == nil:
			return nil
		default:
			n = n.children[i]
		}
	}
}

// Len returns the number of chains.
func (t Tree) Len() int { return t.root.size }

// KeyAt returns the i-th key, counting from 0.
func (t Tree) KeyAt(i int) string {
	n := t.root
	for n.children != nil {
		for _, n = range n.children {
			if i < n.size {
				break
			}
			i -= n.size
		}
	}
	return n.chains[i].Key()
}

// Scan calls visit for all chains, in order, until it returns false. visit must not add or remove any.
func (t Tree) Scan(visit func(c *Chain) bool) { t.root.ascend("", visit) }

// Ascend is like Scan, but starts at the first key ≥ start.
func (t Tree) Ascend(start string, visit func(c *Chain) bool) { t.root.ascend(start, visit) }

func (n *node) ascend(start string, visit func(c *Chain) bool) bool {
	i := 0
	if start != "" {
		if i = n.upTo(start); i > 0 && (n.children != nil || n.chains[i-1].Key() == start) {
			i--
		}
	}
	for ; i < len(n.chains); i, start = i+1, "" {
		if n.children == nil && !visit(n.chains[i]) || n.children != nil && !n.children[i].ascend(start, visit) {
			return false
		}
	}
	return true
}

// Reverse is Scan in reverse order.
func (t Tree) Reverse(visit func(c *Chain) bool) { t.root.descend(nil, visit) }

// Descend is like Reverse, but starts at the last key ≤ start.
func (t Tree) Descend(start string, visit func(c *Chain) bool) { t.root.descend(&start, visit) }

func (n *node) descend(start *string, visit func(c *Chain) bool) bool {
	i := len(n.chains)
	if start != nil {
		i = n.upTo(*start)
	}
	for i--; i >= 0; i, start = i-1, nil {
		if n.children == nil && !visit(n.chains[i]) || n.children != nil && !n.children[i].descend(start, visit) {
			return false
		}
	}
	return true
}
