package store

import "trivet/store/internal/keyindex"

// Go never moves an object. When most documents change their size or are deleted, each survivor keeps a mostly
// empty span in use, whose free slots only objects of the same size class can reuse. Copying the survivors
// packs them densely, so that the other spans can be freed.

// A step of Defragment holds the lock for this many keys or bytes of values.
const (
	defragmentKeys  = 256
	defragmentBytes = 256 << 10
)

// retired is a linked list of the versions that Defragment has replaced by copies. It keeps them alive, because
// an undone version may still point to one through a pointer that the garbage collector does not see
// (keyindex's withPrev.prev). Only a View that was open at the time can hold such a version. So each View
// refers to the node that was last when it was opened, and the state refers only to the last node.
type retired struct {
	versions []*keyindex.Version
	next     *retired
}

// Defragment copies the values that keep mostly empty memory in use, and returns how many. It changes no state,
// and is safe for concurrent use. It calls proceed between its short steps, and stops if that returns false.
func (s *Store) Defragment(proceed func() bool) (moved int) {
	census := keyindex.Census{}
	s.eachHead(proceed, func(_ *keyindex.Chain, v *keyindex.Version) { census.Add(v) })
	s.eachHead(proceed, func(c *keyindex.Chain, v *keyindex.Version) {
		st := s.state
		inHistory := st.keys.history.changes.n > 0 && v.Mod >= st.keys.history.changes.at(0).v.Mod
		if inHistory || v.Prev() != nil || !census.Sparse(v) {
			return
		}
		st.keys.retired.versions = append(st.keys.retired.versions, v)
		c.Head.Store(v.Copy())
		moved++
	})
	return moved
}

// eachHead visits the live keys in steps, under the lock.
func (s *Store) eachHead(proceed func() bool, visit func(*keyindex.Chain, *keyindex.Version)) {
	for from, more := "", true; more && proceed(); {
		keys, bytes := 0, 0
		more = false
		s.mu.Lock()
		st := s.state
		st.keys.tree.Ascend(from, func(c *keyindex.Chain) bool {
			if keys++; keys > defragmentKeys || bytes > defragmentBytes {
				from, more = c.Key(), true
			} else if v := c.Newest(); v.Live() {
				bytes += v.ValueLen()
				visit(c, v)
			}
			return !more
		})
		if len(st.keys.retired.versions) > 0 {
			st.keys.retired.next = new(retired)
			st.keys.retired = st.keys.retired.next
		}
		s.mu.Unlock()
	}
}
