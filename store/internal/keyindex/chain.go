package keyindex

import (
	"math"
	"strings"
	"sync/atomic"
	"unsafe"
)

// Chain is a key and its versions, newest first. Every key with a version, even a tombstone, has one chain,
// which the tree, the table and the history all point to. Overwriting a key replaces only the head, regardless
// of open Views.
//
// The writer replaces heads under the store's lock. Point reads take that lock too, so they see heads only
// between entries. Views load heads without the lock, through their own copies of the tree. Consider a View of
// revision r, opened at current revision p ≥ r and compact revision c ≤ r. It finds each key's version at r,
// because:
//
//   - A version is complete before it is published by the atomic head, and is then immutable except for Prev. A
//     reader that loads the head sees that version and all older ones.
//   - Versions written after the View was opened are newer than p, so At skips them. That includes the versions
//     of a failed command, which a View may load before undo restores the old head. Their Prev remains the old
//     head, because an undone version is not in the history and cut never reaches it.
//   - At follows Prev only from versions newer than r, and cut clears Prev only in versions no newer than c.
//     They never touch the same version, so Prev need not be atomic, and At always reaches the version at r.
//   - If a key was created after the View was opened, either its chain is not in the View's tree, or all its
//     versions are skipped.
//   - Compaction drops a chain only if its head is a compacted tombstone, and the chain is never written again.
//     It may stay in the View's tree with its versions. If the key is recreated, it gets a new chain, which the
//     View does not need, because all its versions are newer than p.
//
// The key is stored in the same record as the chain, so comparing it needs no extra memory load.
type Chain struct {
	Head atomic.Pointer[Version]
	// size is the length of the key, whose bytes follow inline. If it is keyOutOfLine, the Chain is embedded in
	// an outOfLineChain instead.
	size uint16
}

// outOfLineChain is a chain whose key is too long for a record.
type outOfLineChain struct {
	Chain
	key string
}

const (
	keyOutOfLine = math.MaxUint16 // longer than any key
	// keyOffset is the offset of an inline key in its record.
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
	return &(&outOfLineChain{size: keyOutOfLine, key: strings.Clone(key)}).Chain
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

// Newest returns the newest version, or nil if c is nil.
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

// At returns the key's version at a revision, which may be a tombstone, or nil if it had none. It takes one
// step per newer version.
func (c *Chain) At(revision uint64) *Version {
	v := c.Newest()
	for v != nil && v.Mod > revision {
		v = v.Prev()
	}
	return v
}
