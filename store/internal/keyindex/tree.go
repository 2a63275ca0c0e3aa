package keyindex

import "slices"

// Tree has the chains of all keys, in byte order, including tombstones until they are cut. A copy
// costs O(1). After that, adding or removing a key copies the nodes that it touches. Any number of
// goroutines may read a tree that nobody changes. Like a map, a Tree is a reference; the zero Tree is none.
//
// It is a B+ tree whose nodes have only pointers to chains, which have the keys. A node with each key's pointer and
// length would be three times as large, and comparing a key would take the same load from memory.
//
// A full node shares with a neighbour before it is split. Keys often come in order, and always from a snapshot: a tree that only
// splits, as tidwall/btree does, leaves all of their nodes half empty.
type Tree struct{ *tree }

type tree struct {
	root *node
	// owner is that of the nodes which no other tree has.
	owner *owner
}

// owner has a size, so that each has an address of its own.
type owner byte

// node is a leaf if it has no children. Otherwise chains has the first chain below each child. Only a root has fewer than minChains.
type node struct {
	owner    *owner
	size     int // chains in the leaves below it
	chains   []*Chain
	children []*node
	// room is that of chains. A small node with an array apart would share pages with garbage, and keep them from the system.
	room [maxChains]*Chain
}

// With maxChains a node has MaxRecord bytes.
const maxChains, minChains = 56, 14

// NewTree returns an empty tree.
func NewTree() Tree { return Tree{&tree{root: &node{}, owner: new(owner)}} }

// Copy returns a copy-on-write clone. It counts as a write to t, but may run concurrently with
// reads.
func (t Tree) Copy() Tree {
	t.owner = new(owner)
	return Tree{&tree{root: t.root, owner: new(owner)}}
}

// newNode returns a node of the tree's own with copies of the slices. Its size is not set.
func (t *tree) newNode(chains []*Chain, children []*node) *node {
	n := &node{owner: t.owner}
	n.chains = append(n.room[:0], chains...)
	if children != nil {
		n.children = append(make([]*node, 0, maxChains), children...)
	}
	return n
}

// own returns the node at a place, to be changed. If another tree has it too, a copy takes its place first.
func (t *tree) own(place **node) *node {
	if n := *place; n.owner != t.owner {
		*place = t.newNode(n.chains, n.children)
		(*place).size = n.size
	}
	return *place
}

// upTo returns how many of the node's chains have the key or one before it.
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

// AddLast is Add for a key that is after all others.
func (t Tree) AddLast(c *Chain) { t.add(c, func(n *node) int { return len(n.chains) }) }

// add goes down through nodes that are not full. before says how many chains of a node are before c.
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

// enter returns the child of n that c is added to, which has room for it.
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

// makeRoom moves some of a full child to a neighbour, which is a new one if neither has room. Both have room after that.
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

// share gives the children i and i+1 of n equally many chains, or makes one of them if that is not nearly full.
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

// divide moves elements between the end of left and the beginning of right, until left has keep.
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

// Find returns the chain of key, nil if there is none.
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

// Ascend is Scan starting at the first key that is not before start.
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

// Descend is Reverse starting at the last key that is not after start.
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
