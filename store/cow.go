package store

import "cmp"

// cow is a copy-on-write ordered map that Views share. A copy costs O(1), and serves all Views opened until the
// next change. A change then copies the nodes that it touches, so values must be replaced, never modified in
// place. Sessions and pools track their own generations instead; see session.
//
// The zero value is not usable; see newCOW.
type cow[K cmp.Ordered, V any] struct {
	m *sortedMap[K, V]
	// calls is btreeOf(m), which the methods of a generic type must not call: see sorted.go.
	calls interface {
		Get(K) (V, bool)
		Set(K, V) (V, bool)
		Delete(K) (V, bool)
		Len() int
	}
	// frozen is a copy of the current m, or nil until a View needs one.
	frozen *sortedMap[K, V]
}

func newCOW[K cmp.Ordered, V any]() cow[K, V] { return cowOf(new(sortedMap[K, V])) }

func cowOf[K cmp.Ordered, V any](m *sortedMap[K, V]) cow[K, V] {
	return cow[K, V]{m: m, calls: btreeOf(m)}
}

func (c *cow[K, V]) get(key K) (V, bool) { return c.calls.Get(key) }

func (c *cow[K, V]) len() int { return c.calls.Len() }

func (c *cow[K, V]) set(key K, value V) {
	c.calls.Set(key, value)
	c.frozen = nil
}

func (c *cow[K, V]) remove(key K) {
	c.calls.Delete(key)
	c.frozen = nil
}

// freeze makes the copy that the next Views share, unless it exists. It requires the store's write lock.
func freeze[K cmp.Ordered, V any](c *cow[K, V]) {
	if c.frozen == nil {
		c.frozen = copyOf(c.m)
	}
}
