package indextree

import (
	"encoding/binary"
	"slices"
	"sort"
	"strings"
)

// A node other than the root has minWidth to maxWidth entries or children.
const minWidth, maxWidth = 24, 64

// Tree is an ordered set of entries. It has one writer; copies are safe for concurrent reads.
type Tree struct {
	root child
	// epoch increases with each Copy. Nodes of the current epoch are modified in place; older ones may be
	// shared, and are copied first.
	epoch uint64
}

// node is a leaf with a page, or has children.
type node struct {
	epoch uint64
	page
	children []child
}

type child struct {
	bound
	count int // the number of entries in the subtree
	*node
}

// bound separates a child from its left sibling. It is greater than all entries to the left of the child, and
// at most the child's first entry. A first child has the bound of its parent, which is zero for the root.
type bound struct {
	head uint64 // the first bytes of the values, which decide most comparisons
	// low holds the length of the values in two bytes, the values, and also the key if the values alone do not
	// separate the children. They share one allocation, and so cost one cache miss.
	low string
}

func (b *bound) split() (values, key string) {
	end := 2 + (int(b.low[0])<<8 | int(b.low[1]))
	return b.low[2:end], b.low[end:]
}

func (b *bound) above(e Entry) bool {
	values, key := b.split()
	if order := strings.Compare(values, e.Values); order != 0 {
		return order > 0
	}
	return key != "" && (e.Chain == nil || key > e.Chain.Key())
}

// straddledBy reports whether entries with these values can be on both sides of the bound.
func (b *bound) straddledBy(head uint64, values string) bool {
	if b.head != head || b.low == "" {
		return false
	}
	own, key := b.split()
	return key != "" && own == values
}

func headOf(values string) uint64 {
	var head [8]byte
	copy(head[:], values)
	return binary.BigEndian.Uint64(head[:])
}

// between returns a bound for adjacent entries, which shares no memory with them.
func between(left, right Entry) bound {
	size, key := len(right.Values), ""
	if left.Values == right.Values {
		key = right.Chain.Key()
	}
	return bound{headOf(right.Values), string([]byte{byte(size >> 8), byte(size)}) + right.Values + key}
}

// New returns an empty Tree.
func New() *Tree { return &Tree{root: child{node: &node{}}} }

// Copy returns a read-only copy in constant time. It counts as a write.
func (t *Tree) Copy() *Tree {
	t.epoch++
	return &Tree{root: t.root}
}

// Len returns the number of entries.
func (t *Tree) Len() int { return t.root.count }

func (n *node) width() int { return len(n.refs) + len(n.children) }

// find returns the index of the child that e belongs in. head is the head of e.Values.
func (n *node) find(head uint64, e Entry) int {
	rest := n.children[1:]
	return sort.Search(len(rest), func(i int) bool {
		return rest[i].head > head || rest[i].head == head && rest[i].above(e)
	})
}

// parent returns a new node with a copy of the children.
func (t *Tree) parent(children []child) child {
	c := child{bound: children[0].bound, node: &node{epoch: t.epoch, children: slices.Clone(children)}}
	for i := range children {
		c.count += children[i].count
	}
	return c
}

// part returns a new node with the entries or children of c from i to j.
func (t *Tree) part(c child, i, j int) child {
	if c.children != nil {
		return t.parent(c.children[i:j])
	}
	if i > 0 {
		c.bound = between(c.at(i-1), c.at(i))
	}
	return child{c.bound, j - i, &node{epoch: t.epoch, page: c.slice(i, j)}}
}

// Insert adds an entry that is not in the tree. Its values are copied. tied is true if another entry has the
// same values, and may be true if two entries once had them.
func (t *Tree) Insert(e Entry) (tied bool) {
	if tied = t.change(&t.root, headOf(e.Values), e, +1); t.root.width() > maxWidth {
		t.root = t.parent([]child{t.root})
		t.rebalance(t.root.node, 0)
	}
	return tied
}

// Delete removes an entry, and panics if it is missing.
func (t *Tree) Delete(e Entry) {
	if t.change(&t.root, headOf(e.Values), e, -1); len(t.root.children) == 1 {
		t.root = t.root.children[0]
	}
}

// change inserts (+1) or deletes (-1) an entry below c, which the caller must rebalance.
func (t *Tree) change(c *child, head uint64, e Entry, sign int) (tied bool) {
	if c.epoch != t.epoch {
		*c = t.part(*c, 0, c.width())
	}
	switch c.count += sign; {
	case c.children != nil:
		i := c.find(head, e)
		tied = t.change(&c.children[i], head, e, sign) || c.children[i].straddledBy(head, e.Values) ||
			i+1 < len(c.children) && c.children[i+1].straddledBy(head, e.Values)
		t.rebalance(c.node, i)
	case sign > 0:
		tied = c.insert(e)
	default:
		c.delete(e)
	}
	return tied
}

// rebalance merges a child with its neighbor if it is too narrow, and splits it if it is too wide.
func (t *Tree) rebalance(n *node, i int) {
	if n.children[i].width() < minWidth {
		i = max(i-1, 0)
		left, right := n.children[i], n.children[i+1]
		both := &node{t.epoch, page{copyOf(left.refs, len(right.refs)), copyOf(left.text, len(right.text))}, slices.Concat(left.children, right.children)}
		for j := range right.refs {
			both.push(right.at(j))
		}
		n.children = slices.Replace(n.children, i, i+2, child{left.bound, left.count + right.count, both})
	}
	if c, width := n.children[i], n.children[i].width(); width > maxWidth {
		n.children = slices.Replace(n.children, i, i+1, t.part(c, 0, width/2), t.part(c, width/2, width))
	}
}

// Rank returns the number of entries before e.
func (t *Tree) Rank(e Entry) (rank int) {
	n, head := t.root.node, headOf(e.Values)
	for n.children != nil {
		i := n.find(head, e)
		for j := range i {
			rank += n.children[j].count
		}
		n = n.children[i].node
	}
	return rank + n.rank(e)
}

// Cursor reads entries by rank, in constant time for adjacent ones. It and the values of its entries
// are valid until the tree changes.
type Cursor struct {
	root, leaf *node
	first      int // the rank of the leaf's first entry
}

// Cursor returns a new Cursor.
func (t *Tree) Cursor() Cursor { return Cursor{root: t.root.node, leaf: t.root.node} }

// At returns the entry at a rank, which must be below Len.
func (c *Cursor) At(rank int) Entry {
	if rank < c.first || rank >= c.first+len(c.leaf.refs) {
		for c.leaf, c.first = c.root, 0; c.leaf.children != nil; {
			children := c.leaf.children
			for ; c.first+children[0].count <= rank; children = children[1:] {
				c.first += children[0].count
			}
			c.leaf = children[0].node
		}
	}
	return c.leaf.at(rank - c.first)
}
