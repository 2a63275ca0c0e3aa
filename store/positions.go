package store

import "math"

// positions collects the position of each version after the compact revision among the changes. The
// versions come in the order of the snapshot file, which is by key. Like a changeList it is in
// blocks: to let a slice grow to millions takes more time, for memory that is moved and touched,
// than to read its content.
type positions struct {
	blocks []*[positionBlockLen]position
	n      int
}

const positionBlockLen = 1024

// position is that of one version: the number of its revision after the compact one, and its sub.
// It has 32 bits for each, because a restore needs this memory only for a while.
type position struct{ revision, sub uint32 }

// add adds the position of a version of revision compact + revision. It returns false if there
// cannot be that many revisions: each has a change in memory, and MaxHistoryBytes is enough for
// four million.
func (p *positions) add(revision uint64, sub uint32) bool {
	if revision > math.MaxUint32 {
		return false
	}
	if p.n == len(p.blocks)*positionBlockLen {
		p.blocks = append(p.blocks, new([positionBlockLen]position))
	}
	p.blocks[p.n/positionBlockLen][p.n%positionBlockLen] = position{uint32(revision), sub}
	p.n++
	return true
}

func (p *positions) all(yield func(position) bool) {
	for i := range p.n {
		if !yield(p.blocks[i/positionBlockLen][i%positionBlockLen]) {
			return
		}
	}
}

// changeOrder gives the index of each change in the order of revision, then sub.
type changeOrder struct {
	compact uint64
	// starts[i] is the number of changes before those of revision compact+1+i; the last element is
	// the number of all.
	starts []int
}

// order checks that every revision after the compact one has changes, and that these are numbered
// from 0 without a gap. All positions must be of such revisions. Because there are no gaps, the
// order can be found by counting; sorting would compare each change with twenty others.
func (p *positions) order(compact, revision uint64) (changeOrder, error) {
	o := changeOrder{compact: compact}
	revisions := revision - compact
	if revisions > uint64(p.n) { // before memory is allocated for as many as the file claims
		return o, corruptf("there are %d revisions after the compact one, and %d changes", revisions, p.n)
	}
	o.starts = make([]int, revisions+1)
	for at := range p.all {
		o.starts[at.revision]++
	}
	for i := 1; i < len(o.starts); i++ {
		if o.starts[i] == 0 {
			return o, corruptf("the changes of revision %d are missing", compact+uint64(i))
		}
		o.starts[i] += o.starts[i-1]
	}
	taken := make([]uint64, p.n/64+1) // one bit for each change
	for at := range p.all {
		r := at.revision
		i := o.starts[r-1] + int(at.sub)
		if uint64(at.sub) >= uint64(o.starts[r]-o.starts[r-1]) || taken[i/64]&(1<<(i%64)) != 0 {
			return o, corruptf("the changes of revision %d are not complete", compact+uint64(r))
		}
		taken[i/64] |= 1 << (i % 64)
	}
	return o, nil
}

// len returns the number of changes.
func (o changeOrder) len() int { return o.starts[len(o.starts)-1] }

// index returns the number of changes before this one.
func (o changeOrder) index(mod uint64, sub uint32) int { return o.starts[mod-o.compact-1] + int(sub) }
