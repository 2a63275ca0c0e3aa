package store

import (
	"sort"
	"sync/atomic"

	"trivet/store/internal/keyindex"
)

// changeList is a queue of changes, stored in fixed-size blocks. An open View keeps old changes from being
// freed, so the list can reach millions of changes; growing a single slice of that size would stall the writer
// for about 100 ms.
type changeList struct {
	blocks []*changeBlock
	// starts has the position of each block's first change, even after that change was popped. A separate slice
	// keeps binary searches in the CPU cache. Only the writer reads it.
	starts []blockStart
	// first is the index of the first change in blocks[0]; n is the number of changes.
	first, n int
}

// changeBlockLen is chosen for the allocator's size classes. With the allocation header, a changeBlock and its
// previous array each just fit into 1 KiB, and a blockVersions into 1,280 bytes. Blocks are small because each
// write may have to call listVersions on a different one.
const changeBlockLen = 125

// changeBlock holds changeBlockLen changes. As long as each of them created a key that has not been overwritten
// since, as after an import, the block needs only the chains array, which is less than a third of its full
// size.
type changeBlock struct {
	chains [changeBlockLen]*keyindex.Chain
	// versions holds the version of each change. While it is nil, each version is the head of its chain and has
	// no predecessor. The writer sets it before replacing such a head, so a View that loads a head and then
	// still finds nil here has the right version.
	versions atomic.Pointer[blockVersions]
	// previous holds each change's v.Prev, only to keep it alive: the garbage collector cannot see that
	// pointer. It is nil while all changes have created keys.
	previous *[changeBlockLen]*keyindex.Version
}

// blockStart has Mod and Sub of a block's change at index 0.
type blockStart struct {
	mod uint64
	sub uint32
}

type blockVersions struct {
	of [changeBlockLen]*keyindex.Version
	// keyLens holds the key lengths, which saves compaction a cache miss on each chain.
	keyLens [changeBlockLen]uint16
}

const _ = uint16(MaxKeyBytes) // asserts that key lengths fit into keyLens

func (b *blockVersions) set(at uint, c change) {
	b.of[at], b.keyLens[at] = c.v, uint16(len(c.chain.Key()))
}

// listVersions returns the block's versions, and builds them on first use. Only the writer calls it.
func (b *changeBlock) listVersions() *blockVersions {
	versions := b.versions.Load()
	if versions == nil {
		versions = new(blockVersions)
		for i, c := range &b.chains {
			if c != nil {
				versions.set(uint(i), change{c, c.Newest()})
			}
		}
		b.versions.Store(versions)
	}
	return versions
}

// place returns the block of a change, and its index there.
func (l *changeList) place(i int) (*changeBlock, uint) {
	at := uint(i + l.first)
	return l.blocks[at/changeBlockLen], at % changeBlockLen
}

func (l *changeList) at(i int) change {
	b, at := l.place(i)
	c := b.chains[at]
	versions := b.versions.Load()
	if versions == nil {
		head := c.Newest()
		if versions = b.versions.Load(); versions == nil {
			return change{c, head}
		}
	}
	return change{c, versions.of[at]}
}

// measure returns the revision of a change, its size as an item, and its obsoleteBytes. A tombstone counts as an item
// without a value. Only the writer calls it.
func (l *changeList) measure(i int) (revision, bytes, obsolete uint64) {
	b, at := l.place(i)
	versions := b.versions.Load()
	if versions == nil {
		c := b.chains[at]
		return c.Newest().Mod, itemBytes(c.Key(), c.Newest()), obsoleteBytes(len(c.Key()), c.Newest())
	}
	v, keyLen := versions.of[at], int(versions.keyLens[at])
	return v.Mod, itemBytesOf(keyLen, v), obsoleteBytes(keyLen, v)
}

// push makes v the head of the chain and appends the change. Views may read v from then on.
func (l *changeList) push(c *keyindex.Chain, v *keyindex.Version) {
	prev := c.Newest()
	if prev != nil && prev.Prev() == nil {
		l.willReplace(prev)
	}
	if l.first+l.n == len(l.blocks)*changeBlockLen {
		l.blocks, l.starts = append(l.blocks, new(changeBlock)), append(l.starts, blockStart{})
	}
	c.Head.Store(v)
	l.n++
	l.set(l.n-1, change{c, v}, prev)
}

// willReplace must be called before a chain's head is replaced. If head's change is in the list, it makes that
// block record its versions explicitly.
func (l *changeList) willReplace(head *keyindex.Version) {
	used := l.starts[:(l.first+l.n+changeBlockLen-1)/changeBlockLen]
	if len(used) == 0 || head.Mod < used[0].mod {
		return
	}
	next := sort.Search(len(used), func(i int) bool {
		b := used[i]
		return b.mod > head.Mod || b.mod == head.Mod && b.sub > head.Sub
	})
	if next > 0 {
		l.blocks[next-1].listVersions()
	}
}

// set stores the i-th change, whose v.Prev is prev. The caller must keep prev alive from the moment it replaces
// the chain's head until this call.
func (l *changeList) set(i int, c change, prev *keyindex.Version) {
	b, at := l.place(i)
	if at == 0 {
		l.starts[(l.first+i)/changeBlockLen] = blockStart{c.v.Mod, c.v.Sub}
	}
	b.chains[at] = c.chain
	if b.versions.Load() != nil || prev != nil || c.v != c.chain.Newest() {
		b.listVersions().set(at, c)
	}
	if prev != nil {
		if b.previous == nil {
			b.previous = new([changeBlockLen]*keyindex.Version)
		}
		b.previous[at] = prev
	}
}

// clear drops a change's pointers, because its block may live much longer.
func (l *changeList) clear(i int) {
	b, at := l.place(i)
	b.chains[at] = nil
	if versions := b.versions.Load(); versions != nil {
		versions.of[at] = nil
	}
	if b.previous != nil {
		b.previous[at] = nil
	}
}

// newChangeList returns a list of n empty changes, which the caller must set.
func newChangeList(n int) changeList {
	blocks := (n + changeBlockLen - 1) / changeBlockLen
	l := changeList{n: n, blocks: make([]*changeBlock, blocks), starts: make([]blockStart, blocks)}
	for i := range l.blocks {
		l.blocks[i] = new(changeBlock)
	}
	return l
}

// pop removes the first change.
func (l *changeList) pop() {
	l.clear(0)
	l.first++
	l.n--
	if l.first == changeBlockLen {
		l.blocks[0] = nil // or the backing array would keep the block alive
		l.blocks, l.starts, l.first = l.blocks[1:], l.starts[1:], 0
	}
}

// truncate removes all changes after the first n.
func (l *changeList) truncate(n int) {
	for ; l.n > n; l.n-- {
		l.clear(l.n - 1)
	}
}

// after returns a read-only list of the changes after a revision. It may be read while later changes are pushed
// to l or earlier ones popped: the only shared memory written meanwhile is the chains' heads and the blocks'
// versions pointers, which are atomic.
func (l *changeList) after(revision uint64) changeList {
	i := sort.Search(l.n, func(i int) bool { return l.at(i).v.Mod > revision })
	if i == l.n {
		return changeList{}
	}
	n := l.n - i
	i += l.first
	return changeList{blocks: l.blocks[i/changeBlockLen:], first: i % changeBlockLen, n: n}
}
