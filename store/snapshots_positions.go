package store

import "math"

// positions collects the history position of each version after the compact revision, in snapshot order, which
// is by key. Like a changeList it uses blocks, because growing a slice to millions of elements takes longer
// than reading them.
type positions struct {
	blocks []*[positionBlockLen]position
	n      int
}

const positionBlockLen = 1024

// position locates a version in the history: its revision, relative to the compact revision, and its sequence
// number within that revision. Each has 32 bits, to save memory during a restore.
type position struct{ revision, sub uint32 }

// add records a position. It returns false if the relative revision exceeds 32 bits. No valid file has one,
// because each revision has a change and MaxHistoryBytes allows only four million.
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

// changeOrder maps a change's revision and sub to its index in the history.
type changeOrder struct {
	compact uint64
	// starts[i] is the index of the first change of revision compact+1+i. The last element is the total.
	starts []int
}

// order checks that every revision after the compact revision has changes, numbered from 0 without gaps. All
// positions must belong to those revisions. The dense numbering allows a counting sort, which is far cheaper
// than comparisons.
func (p *positions) order(compact, revision uint64) (changeOrder, error) {
	o := changeOrder{compact: compact}
	revisions := revision - compact
	if revisions > uint64(p.n) { // checked before allocating for the number that the file claims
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

// index returns a change's index in the history.
func (o changeOrder) index(mod uint64, sub uint32) int { return o.starts[mod-o.compact-1] + int(sub) }
