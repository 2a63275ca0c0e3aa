package watch

import (
	"slices"
	"strings"

	"trivet/internal/prefix"
)

// index finds the groups whose range contains a key.
//
// Most ranges are a single key or a prefix. These are in a radix tree, where a lookup costs one step per branch
// on the key's own path, regardless of what else is watched. Other ranges are in an interval tree
// (ranges.go), which costs O(log n), and nothing while it is empty.
//
// Neither tree suits all ranges. An interval lookup takes about fifteen scattered key comparisons, against two
// or three radix steps. A radix tree would have to split an arbitrary range into up to 255 prefixes per byte of
// its bounds.
type index struct {
	root   radixNode
	ranges rangeTree
}

// radixNode is a node of the radix tree. Its path is the concatenation of the labels from the root.
type radixNode struct {
	label string
	// key is the group that watches exactly the node's path, and prefix the group that watches all keys under
	// it.
	key, prefix *group
	// nodes are the children, in order. firsts holds the distinct first bytes of their labels.
	firsts string
	nodes  []*radixNode
}

// find appends the groups whose range contains the key.
func (x *index) find(key string, to []*group) []*group {
	if x.ranges.root != nil {
		to = x.ranges.root.find(key, to)
	}
	n := &x.root
	for {
		if n.prefix != nil {
			to = append(to, n.prefix)
		}
		if key == "" {
			if n.key != nil {
				to = append(to, n.key)
			}
			return to
		}
		i := strings.IndexByte(n.firsts, key[0])
		if i < 0 {
			return to
		}
		n = n.nodes[i]
		if !strings.HasPrefix(key, n.label) {
			return to
		}
		key = key[len(n.label):]
	}
}

// slot returns the group's path in the radix tree, and whether it watches a prefix or a single key. ok is false
// if its range is neither.
func (g *group) slot() (path string, isPrefix, ok bool) {
	if g.end == g.start+"\x00" {
		return g.start, false, true
	}
	if g.end == string(prefix.End(g.start)) {
		return g.start, true, true
	}
	return "", false, false
}

// add adds a group. There must be none with the same range.
func (x *index) add(g *group) {
	path, isPrefix, ok := g.slot()
	if !ok {
		x.ranges.add(g)
		return
	}
	n := &x.root
	for path != "" {
		n, path = n.down(path)
	}
	if isPrefix {
		n.prefix = g
	} else {
		n.key = g
	}
}

// down descends one node along path, creating or splitting a node if needed. It returns that node and the rest
// of the path.
func (n *radixNode) down(path string) (*radixNode, string) {
	i, found := n.childIndex(path[0])
	if !found {
		below := &radixNode{label: path}
		n.firsts = n.firsts[:i] + path[:1] + n.firsts[i:]
		n.nodes = slices.Insert(n.nodes, i, below)
		return below, ""
	}
	below := n.nodes[i]
	same := 0
	for same < len(path) && same < len(below.label) && path[same] == below.label[same] {
		same++
	}
	if same < len(below.label) {
		// Split the label where it diverges from the path.
		upper := &radixNode{label: below.label[:same], firsts: below.label[same : same+1], nodes: []*radixNode{below}}
		below.label = below.label[same:]
		n.nodes[i] = upper
		below = upper
	}
	return below, path[same:]
}

// childIndex returns the index of the child whose label starts with b, or the insertion point, and whether it
// exists.
func (n *radixNode) childIndex(b byte) (int, bool) {
	return slices.BinarySearch([]byte(n.firsts), b)
}

// remove removes a group, and every node that only this group needed.
func (x *index) remove(g *group) {
	path, isPrefix, ok := g.slot()
	if !ok {
		x.ranges.remove(g)
		return
	}
	x.root.remove(path, isPrefix)
}

func (n *radixNode) remove(path string, isPrefix bool) {
	if path == "" {
		if isPrefix {
			n.prefix = nil
		} else {
			n.key = nil
		}
		return
	}
	i, _ := n.childIndex(path[0])
	below := n.nodes[i]
	below.remove(path[len(below.label):], isPrefix)
	switch {
	case below.key != nil || below.prefix != nil || len(below.nodes) > 1:
	case len(below.nodes) == 0:
		n.firsts = n.firsts[:i] + n.firsts[i+1:]
		n.nodes = slices.Delete(n.nodes, i, i+1)
	default:
		// Merge the node with its only child.
		last := below.nodes[0]
		last.label = below.label + last.label
		n.nodes[i] = last
	}
}
