package store

import (
	"cmp"

	"github.com/tidwall/btree"
)

// No field or method signature in this package may name a B-tree type, and no method of a generic type may use
// one. The compiler generates all methods of every instantiated type that it can reach from an imported
// declaration, including through private fields, and repeats that in each importing package. With B-trees in
// the state, that costs about ten seconds for every package that mentions a Store or a View.
//
// So trees are declared with the types below, which have a B-tree's layout but none of its methods, and are
// converted where they are used. The conversion is free. TestBTreesAreCompiledOnlyInStore enforces the rule.

// sortedMap is a btree.Map, used through btreeOf. The zero value is empty.
type sortedMap[K cmp.Ordered, V any] btree.Map[K, V]

func btreeOf[K cmp.Ordered, V any](m *sortedMap[K, V]) *btree.Map[K, V] {
	return (*btree.Map[K, V])(m)
}

// copyOf returns a copy-on-write copy in O(1). It counts as a write to m.
func copyOf[K cmp.Ordered, V any](m *sortedMap[K, V]) *sortedMap[K, V] {
	return (*sortedMap[K, V])(btreeOf(m).Copy())
}

// sortedItems is a btree.BTreeG without locks, used through btreeGOf.
type sortedItems[T any] btree.BTreeG[T]

func newSortedItems[T any](less func(a, b T) bool) *sortedItems[T] {
	return (*sortedItems[T])(btree.NewBTreeGOptions(less, btree.Options{NoLocks: true}))
}

func btreeGOf[T any](s *sortedItems[T]) *btree.BTreeG[T] { return (*btree.BTreeG[T])(s) }

// keySet is an ordered set of keys. The zero value is empty.
type keySet struct{ m sortedMap[string, struct{}] }

func (s *keySet) copy() *keySet { return &keySet{*copyOf(&s.m)} }

func (s *keySet) add(key string) { btreeOf(&s.m).Set(key, struct{}{}) }

// addLast is add, but faster if the key is the greatest.
func (s *keySet) addLast(key string) { btreeOf(&s.m).Load(key, struct{}{}) }

func (s *keySet) remove(key string) { btreeOf(&s.m).Delete(key) }

func (s *keySet) has(key string) bool {
	_, ok := btreeOf(&s.m).Get(key)
	return ok
}

// ascend visits the keys that are not less than from, until visit returns false.
func (s *keySet) ascend(from string, visit func(key string) bool) {
	btreeOf(&s.m).Ascend(from, func(key string, _ struct{}) bool { return visit(key) })
}

// all returns a copy of the keys.
func (s *keySet) all() []string { return btreeOf(&s.m).Keys() }

func (s *keySet) Len() int { return btreeOf(&s.m).Len() }

// KeyAt returns the i-th key, counting from 0.
func (s *keySet) KeyAt(i int) string {
	key, _, _ := btreeOf(&s.m).GetAt(i)
	return key
}
