package store

import "trivet/store/internal/keyindex"

// Go never moves an object. When most documents change their size or are deleted, the remaining ones keep
// the memory of their old neighbors in use, which only objects of the same size can reuse. Copies fill
// such gaps densely, and the other spans become free.

// A step of Defragment holds the lock for this many keys or bytes of values.
const (
	defragmentKeys  = 256
	defragmentBytes = 256 << 10
)

// retired lists the versions that were replaced by copies. An undone version may point to one without the
// garbage collector's knowledge (keyindex.following), and only a View that was open then can have found
// it. So each View refers to what was the end of the list when it was opened, and the state to its end.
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
		inHistory := st.history.changes.n > 0 && v.Mod >= st.history.changes.at(0).v.Mod
		if inHistory || v.Prev() != nil || !census.Sparse(v) {
			return
		}
		st.retired.versions = append(st.retired.versions, v)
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
		st.tree.Ascend(from, func(c *keyindex.Chain) bool {
			if keys++; keys > defragmentKeys || bytes > defragmentBytes {
				from, more = c.Key(), true
			} else if v := c.Newest(); v.Live() {
				bytes += v.ValueLen()
				visit(c, v)
			}
			return !more
		})
		if len(st.retired.versions) > 0 {
			st.retired.next = new(retired)
			st.retired = st.retired.next
		}
		s.mu.Unlock()
	}
}
