package keyindex

import (
	"math"
	"strings"
	"sync/atomic"
	"unsafe"
)

// Chain is a key and its versions, newest first. Every key that has a version, even if that is a
// tombstone, has one chain; the tree, the table and the history all point to it. A write to an
// existing key replaces the head and changes nothing else, whatever Views are open.
//
// The writer changes heads under the store's lock. Point reads load them under that lock too, so
// they see them only between two entries. Views load them without the lock, at any time, through
// their own copies of the tree. Take a View of revision r, opened when the present revision was p ≥
// r and the compact revision c ≤ r. It finds what its key was at r, because:
//
//   - A version is complete before the head that publishes it is stored, and never changes
//     afterwards except for Prev. The head is atomic, so a reader that loads it sees the whole
//     version, and every older one after it.
//   - Versions that the writer makes after the View was opened have a revision greater than p, so
//     At skips them. That is also true for the versions of a command that fails: they have the
//     revision that it would have made. A View may find such a version as the head before undo
//     restores the old one, and follow its Prev after that. Its Prev is the old head and stays so,
//     because an undone version is not in the history, and cut never reaches it.
//   - At follows Prev only from versions newer than r. cut clears Prev only in versions that are
//     not newer than the lowest compact revision of all open Views, so at most c ≤ r. The two are
//     never at the same version, and Prev need not be atomic. And because no version newer than r
//     has lost its Prev, the version that the key had at r is reached.
//   - If a key was created after the View was opened, either its chain is not in the View's tree,
//     or all its versions are skipped.
//   - cut drops a chain when its head is a tombstone that is not newer than the c of any open View,
//     and so not newer than r. For the View the key does not exist, and the chain, which is still
//     in its tree, says so for ever: nothing is written to a chain after it was dropped. If the key
//     is written again it gets a new chain. The View does not know that one, and need not, because
//     all its versions are newer than p.
//
// The key is stored in the same record as the chain, so comparing it needs no extra memory load.
type Chain struct {
	Head atomic.Pointer[Version]
	// size is the length of the key, whose bytes follow. It is keyOutOfLine if they do not; then this
	// is the beginning of a outOfLineChain.
	size uint16
}

// outOfLineChain is a chain whose key is too long for a record.
type outOfLineChain struct {
	Chain
	key string
}

const (
	keyOutOfLine = math.MaxUint16 // longer than any key
	// keyOffset is where the key begins in a record.
	keyOffset = unsafe.Offsetof(Chain{}.size) + unsafe.Sizeof(Chain{}.size)
)

// NewChain returns a chain without versions. The key is copied.
func NewChain(key string) *Chain {
	if size := int(keyOffset) + len(key); size <= MaxRecord {
		c := (*Chain)(newRecord(size))
		c.size = uint16(len(key))
		copy(unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(c), keyOffset)), len(key)), key)
		return c
	}
	return &(&outOfLineChain{Chain: Chain{size: keyOutOfLine}, key: strings.Clone(key)}).Chain
}

// ScratchChain is a chain without versions whose memory is reused. The zero value is ready for Set.
type ScratchChain struct {
	chain outOfLineChain
	key   []byte
}

// Set returns the chain with a copy of the key. Both are valid until the next call.
func (s *ScratchChain) Set(key string) *Chain {
	s.key = append(s.key[:0], key...)
	s.chain.size, s.chain.key = keyOutOfLine, unsafe.String(unsafe.SliceData(s.key), len(key))
	return &s.chain.Chain
}

// Key returns the chain's key, which remains valid indefinitely, except that of a ScratchChain.
func (c *Chain) Key() string {
	if c.size == keyOutOfLine {
		return (*outOfLineChain)(unsafe.Pointer(c)).key
	}
	return unsafe.String((*byte)(unsafe.Add(unsafe.Pointer(c), keyOffset)), int(c.size))
}

// Newest returns the newest version; nil if c is nil.
func (c *Chain) Newest() *Version {
	if c == nil {
		return nil
	}
	return c.Head.Load()
}

// Newer returns how many versions the key has after the revision.
func (c *Chain) Newer(revision uint64) (n uint64) {
	for v := c.Newest(); v != nil && v.Mod > revision; v = v.Prev() {
		n++
	}
	return n
}

// At returns the version that the key had at the revision, which may be a tombstone; nil if it had
// none. It takes one step for each newer version.
func (c *Chain) At(revision uint64) *Version {
	v := c.Newest()
	for v != nil && v.Mod > revision {
		v = v.Prev()
	}
	return v
}
