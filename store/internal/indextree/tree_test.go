package indextree

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"trivet/store/internal/keyindex"
)

// verify compares a tree with its model, which alone keeps the chains alive.
func verify(t *testing.T, tree *Tree, model []Entry) {
	defer runtime.KeepAlive(model)
	if tree.Len() != len(model) {
		t.Errorf("%d entries, want %d", tree.Len(), len(model))
		return
	}
	up, down := tree.Cursor(), tree.Cursor()
	for i, e := range model {
		first := i == 0 || model[i-1].Values != e.Values
		if j := len(model) - 1 - i; up.At(i) != e || down.At(j) != model[j] || tree.Rank(e) != i || first && tree.Rank(Entry{Values: e.Values}) != i {
			t.Errorf("entry %d of %d differs", i, len(model))
			return
		}
	}
	for nodes := slices.Clone(tree.root.children); len(nodes) > 0; nodes = append(nodes[1:], nodes[0].children...) {
		if n := nodes[0]; n.width() < minWidth || n.width() > maxWidth || cap(n.text) > 2*len(n.text) {
			t.Errorf("a node has width %d, and uses %d of %d bytes", n.width(), len(n.text), cap(n.text))
		}
	}
}

func TestTreeMatchesASortedSlice(t *testing.T) {
	r, tree, height := rand.New(rand.NewPCG(1, 2)), New(), 0
	var model []Entry
	everTied := map[string]bool{}
	var readers sync.WaitGroup
	defer readers.Wait()
	for step := 0; step < 24_000 && !t.Failed(); step++ {
		if growing := step%12_000 < 4000; growing != (r.IntN(10) == 0) {
			c := keyindex.NewChain(fmt.Sprint(r.Uint32(), "/", step))
			for i := range 1 + r.IntN(2) {
				e := Entry{fmt.Sprint(strings.Repeat("x", 1<<r.IntN(11)), i, r.IntN(1<<r.IntN(10)), "."), c}
				at, _ := slices.BinarySearchFunc(model, e, Compare)
				tied := at > 0 && model[at-1].Values == e.Values || at < len(model) && model[at].Values == e.Values
				everTied[e.Values] = everTied[e.Values] || tied
				model = slices.Insert(model, at, e)
				if got := tree.Insert(e); tied && !got || got && !everTied[e.Values] {
					t.Errorf("step %d: Insert returned %v", step, got)
				}
			}
		} else if len(model) > 0 {
			at := r.IntN(len(model))
			tree.Delete(model[at])
			model = slices.Delete(model, at, at+1)
		}
		if step%100 == 0 {
			runtime.GC()
		}
		if step%500 == 0 {
			frozen, then := tree.Copy(), slices.Clone(model)
			readers.Go(func() { verify(t, frozen, then) })
			if step%6000 == 1000 {
				defer verify(t, frozen, then)
			}
			for n, depth := tree.root, 2; n.children != nil; n, depth = n.children[0], depth+1 {
				height = max(height, depth)
			}
		}
		if step >= 12_000 && step%2000 == 0 {
			var b Builder
			for _, e := range slices.SortedFunc(slices.Values(model), func(a, b Entry) int { return strings.Compare(a.Chain.Key(), b.Chain.Key()) }) {
				b.Add(e)
			}
			tree = b.Tree()
			verify(t, tree, model)
		}
	}
	if height < 3 {
		t.Errorf("the tree reached only height %d", height)
	}
}

func TestInsertReportsEqualValuesInAnotherPage(t *testing.T) {
	entries := make([]Entry, 3*maxWidth*maxWidth/2)
	defer runtime.KeepAlive(entries)
	for offset := range 2 { // with one of these, pages end within pairs
		tree := New()
		for i := range entries {
			entries[i] = Entry{fmt.Sprintf("%05d", (i+offset)/2), keyindex.NewChain(fmt.Sprintf("%05d", i))}
			tree.Insert(entries[i])
		}
		for _, e := range entries[1 : len(entries)-1] {
			if tree.Delete(e); !tree.Insert(e) {
				t.Fatalf("key %s has the values of another", e.Chain.Key())
			}
		}
	}
}
