// Package btrees has the ordered maps and sets of the state machine, and the copy-on-write map that Views share.
//
// No field or method signature in the state machine may name a B-tree type, and no method of a generic type may use
// one. The compiler generates all methods of every instantiated type that it can reach from an imported
// declaration, including through private fields, and repeats that in each importing package. With B-trees in
// the state, that costs about ten seconds for every package that mentions a Store or a View.
//
// So trees are declared with the types of this package, which have a B-tree's layout but none of its methods, and are
// converted where they are used. The conversion is free. TestBTreesAreCompiledOnlyInStore enforces the rule.
package btrees

import (
	"cmp"

	"github.com/tidwall/btree"
)

// Map is a btree.Map, used through Of. The zero value is empty.
type Map[K cmp.Ordered, V any] btree.Map[K, V]

// Of returns m as a B-tree.
func Of[K cmp.Ordered, V any](m *Map[K, V]) *btree.Map[K, V] {
	return (*btree.Map[K, V])(m)
}

// Copy returns a copy-on-write copy in O(1). It counts as a write to m.
func Copy[K cmp.Ordered, V any](m *Map[K, V]) *Map[K, V] {
	return (*Map[K, V])(Of(m).Copy())
}

// Items is a btree.BTreeG without locks, used through OfItems.
type Items[T any] btree.BTreeG[T]

// NewItems returns an empty tree that is ordered by less.
func NewItems[T any](less func(a, b T) bool) *Items[T] {
	return (*Items[T])(btree.NewBTreeGOptions(less, btree.Options{NoLocks: true}))
}

// OfItems returns s as a B-tree.
func OfItems[T any](s *Items[T]) *btree.BTreeG[T] { return (*btree.BTreeG[T])(s) }

// KeySet is an ordered set of keys. The zero value is empty.
type KeySet struct{ m Map[string, struct{}] }

// Copy returns a copy-on-write copy in O(1). It counts as a write to s.
func (s *KeySet) Copy() *KeySet { return &KeySet{*Copy(&s.m)} }

func (s *KeySet) Add(key string) { Of(&s.m).Set(key, struct{}{}) }

// AddLast is Add, but faster if the key is the greatest.
func (s *KeySet) AddLast(key string) { Of(&s.m).Load(key, struct{}{}) }

func (s *KeySet) Remove(key string) { Of(&s.m).Delete(key) }

func (s *KeySet) Has(key string) bool {
	_, ok := Of(&s.m).Get(key)
	return ok
}

// Ascend visits the keys that are not less than from, until visit returns false.
func (s *KeySet) Ascend(from string, visit func(key string) bool) {
	Of(&s.m).Ascend(from, func(key string, _ struct{}) bool { return visit(key) })
}

// All returns a copy of the keys.
func (s *KeySet) All() []string { return Of(&s.m).Keys() }

func (s *KeySet) Len() int { return Of(&s.m).Len() }

// KeyAt returns the i-th key, counting from 0.
func (s *KeySet) KeyAt(i int) string {
	key, _, _ := Of(&s.m).GetAt(i)
	return key
}
