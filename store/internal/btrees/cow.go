package btrees

import (
	"cmp"
	"slices"
)

// COW is a copy-on-write ordered map that Views share. A copy costs O(1), and serves all Views opened until the
// next change. A change then copies the nodes that it touches, so values must be replaced, never modified in
// place. Sessions and pools track their own generations instead.
//
// The zero value is not usable; see NewCOW.
type COW[K cmp.Ordered, V any] struct {
	// Map may be read directly. Whoever changes it directly must clear Frozen.
	Map *Map[K, V]
	// calls is Of(Map), which the methods of a generic type must not call: see the package comment.
	calls interface {
		Get(K) (V, bool)
		Set(K, V) (V, bool)
		Delete(K) (V, bool)
		Len() int
	}
	// Frozen is a copy of the current Map, or nil until a View needs one.
	Frozen *Map[K, V]
}

// NewCOW returns an empty map.
func NewCOW[K cmp.Ordered, V any]() COW[K, V] { return COWOf(new(Map[K, V])) }

// COWOf returns a COW that takes over m.
func COWOf[K cmp.Ordered, V any](m *Map[K, V]) COW[K, V] {
	return COW[K, V]{Map: m, calls: Of(m)}
}

func (c *COW[K, V]) Get(key K) (V, bool) { return c.calls.Get(key) }

func (c *COW[K, V]) Len() int { return c.calls.Len() }

func (c *COW[K, V]) Set(key K, value V) {
	c.calls.Set(key, value)
	c.Frozen = nil
}

func (c *COW[K, V]) Remove(key K) {
	c.calls.Delete(key)
	c.Frozen = nil
}

// Freeze makes the copy that the next Views share, unless it exists. It requires the store's write lock.
func Freeze[K cmp.Ordered, V any](c *COW[K, V]) {
	if c.Frozen == nil {
		c.Frozen = Copy(c.Map)
	}
}

// FrozenIsCurrent reports whether the copy for Views, if there is one, has the entries of the map. It visits them all.
func FrozenIsCurrent[K cmp.Ordered, V comparable](c *COW[K, V]) bool {
	return c.Frozen == nil || slices.Equal(Of(c.Map).Keys(), Of(c.Frozen).Keys()) && slices.Equal(Of(c.Map).Values(), Of(c.Frozen).Values())
}
