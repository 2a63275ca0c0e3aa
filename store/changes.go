package store

import (
	"sort"
	"sync/atomic"

	"trivet/store/internal/keyindex"
)

// changeList is a queue of changes, in blocks of a fixed size. While a View is open nothing is cut,
// and there may be millions of changes. In a single slice, an append that has to move them all
// would stop the writer for a tenth of a second.
type changeList struct {
	blocks []*changeBlock
	// starts has where each block begins, also after that change was popped. They lie together, so that a search stays in the
	// processor's cache. Only the writer reads them.
	starts []blockStart
	// first is the index of the first change in blocks[0]; n is the number of changes.
	first, n int
}

// With the word that the allocator puts before memory with pointers, a changeBlock and its array previous each just fit
// into 1 KiB, and a blockVersions into 1,280 bytes: size classes of the allocator. Blocks are this small
// because each write of an entry may have to list the versions of another one.
const changeBlockLen = 125

// changeBlock has less than a third of its size while all of its changes have made new keys that nobody has written since, as after an import.
type changeBlock struct {
	chains [changeBlockLen]*keyindex.Chain
	// versions has the version of each change. While it is nil, each of them is the head of its chain and has none before it. So the
	// writer sets it before it replaces such a head, and a View that loads a head and then still finds nil here has the right one.
	versions atomic.Pointer[blockVersions]
	// previous has v.Prev of each change. The garbage collector does not see that pointer, so this
	// one keeps the version alive; nobody reads it. It is nil while all changes have made new keys.
	previous *[changeBlockLen]*keyindex.Version
}

// blockStart has Mod and Sub of a block's change at index 0.
type blockStart struct {
	mod uint64
	sub uint32
}

type blockVersions struct {
	of [changeBlockLen]*keyindex.Version
	// keyLens has the lengths of their keys. It saves compaction from reading the chains, which are in no cache by then.
	keyLens [changeBlockLen]uint16
}

const _ = uint16(MaxKeyBytes) // fits into keyLens

func (b *blockVersions) set(at uint, c change) {
	b.of[at], b.keyLens[at] = c.v, uint16(len(c.chain.Key()))
}

// listVersions returns the block's versions, which it sets if they are not. Only the writer calls it.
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

// push makes v the head of the chain, and adds that change. Views may read v from then on.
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

// willReplace makes sure that the change of a version, if that is in the list, no longer finds it as the head of its chain.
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

// set sets a change, whose v.Prev is prev. Whoever makes a version the head of a chain must hold on
// to the previous one until it is here.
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

// clear lets go of what a change points to, because its block may be kept for much longer.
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

// newChangeList returns a list of n changes, which must still be set.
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
		l.blocks[0] = nil // the array would keep the block alive
		l.blocks, l.starts, l.first = l.blocks[1:], l.starts[1:], 0
	}
}

// truncate removes all changes after the first n.
func (l *changeList) truncate(n int) {
	for ; l.n > n; l.n-- {
		l.clear(l.n - 1)
	}
}

// after returns the changes after the revision, only to be read. The result does not change if later changes are
// pushed to l, or earlier ones popped from it, and may be read meanwhile: of the memory that it reads, only
// the heads of chains and the blocks' pointers to their versions are written to, which are atomic.
func (l *changeList) after(revision uint64) changeList {
	i := sort.Search(l.n, func(i int) bool { return l.at(i).v.Mod > revision })
	if i == l.n {
		return changeList{}
	}
	n := l.n - i
	i += l.first
	return changeList{blocks: l.blocks[i/changeBlockLen:], first: i % changeBlockLen, n: n}
}
