package store

import (
	"sort"

	"trivet/store/internal/keyindex"
)

// changeList is a queue of changes, in blocks of a fixed size. While a View is open nothing is cut,
// and there may be millions of changes. In a single slice, an append that has to move them all
// would stop the writer for a tenth of a second.
type changeList struct {
	blocks []*changeBlock
	// first is the index of the first change in blocks[0]; n is the number of changes.
	first, n int
}

// With the word that the allocator puts before memory with pointers, a block has 16 KiB and its
// previous versions 8, both size classes of the allocator.
const changeBlockLen = 1023

type changeBlock struct {
	changes [changeBlockLen]change
	// previous has v.Prev of each change. The garbage collector does not see that pointer, so this
	// one keeps the version alive; nobody reads it. It is nil while all changes have made new keys.
	previous *[changeBlockLen]*keyindex.Version
}

func (l *changeList) at(i int) *change {
	i += l.first
	return &l.blocks[i/changeBlockLen].changes[i%changeBlockLen]
}

// set sets a change, whose v.Prev is prev. Whoever makes a version the head of a chain must hold on
// to the previous one until it is here.
func (l *changeList) set(i int, c change, prev *keyindex.Version) {
	i += l.first
	b := l.blocks[i/changeBlockLen]
	b.changes[i%changeBlockLen] = c
	if b.previous == nil {
		if prev == nil {
			return
		}
		b.previous = new([changeBlockLen]*keyindex.Version)
	}
	b.previous[i%changeBlockLen] = prev
}

func (l *changeList) push(c change, prev *keyindex.Version) {
	if l.first+l.n == len(l.blocks)*changeBlockLen {
		l.blocks = append(l.blocks, new(changeBlock))
	}
	l.n++
	l.set(l.n-1, c, prev)
}

// newChangeList returns a list of n changes, which must still be set.
func newChangeList(n int) changeList {
	l := changeList{n: n, blocks: make([]*changeBlock, (n+changeBlockLen-1)/changeBlockLen)}
	for i := range l.blocks {
		l.blocks[i] = new(changeBlock)
	}
	return l
}

// pop removes the first change. It clears its memory, because the block may be kept for much
// longer.
func (l *changeList) pop() {
	l.set(0, change{}, nil)
	l.first++
	l.n--
	if l.first == changeBlockLen {
		l.blocks[0] = nil // the array would keep the block alive
		l.blocks, l.first = l.blocks[1:], 0
	}
}

// truncate removes all changes after the first n.
func (l *changeList) truncate(n int) {
	for ; l.n > n; l.n-- {
		l.set(l.n-1, change{}, nil)
	}
}

// after returns the changes after the revision. The result does not change if later changes are
// pushed to l, or earlier ones popped from it, and may be read meanwhile: it shares no memory that
// is written to.
func (l *changeList) after(revision uint64) changeList {
	i := sort.Search(l.n, func(i int) bool { return l.at(i).v.Mod > revision })
	if i == l.n {
		return changeList{}
	}
	n := l.n - i
	i += l.first
	return changeList{blocks: l.blocks[i/changeBlockLen:], first: i % changeBlockLen, n: n}
}
