package store

import "trivet/store/internal/keyindex"

// addChain adds the chain of a key that has none.
func (st *state) addChain(c *keyindex.Chain) {
	st.tree.Add(c)
	st.table.Add(c)
	st.thaw()
}

// removeChain removes a chain. Nothing may be written to it afterwards.
func (st *state) removeChain(c *keyindex.Chain) {
	st.table.Remove(c) // first, because only the tree keeps the chain alive; see keyindex.Table
	st.tree.Remove(c)
	st.thaw()
}

// addTombstone records that c's newest version is a tombstone, and removeTombstone that it no longer is.
func (st *state) addTombstone(c *keyindex.Chain) {
	st.tombstones.Add(c.Key())
	st.thaw()
}

func (st *state) removeTombstone(c *keyindex.Chain) {
	st.tombstones.Remove(c.Key())
	st.thaw()
}

// thaw makes the next View take new copies of the trees.
func (st *state) thaw() { st.frozenTree, st.frozenTombstones = keyindex.Tree{}, nil }
