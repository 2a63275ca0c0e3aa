package store

import (
	"cmp"

	"github.com/tidwall/btree"
)

type rankedJob[R cmp.Ordered] struct {
	rank R
	id   string
}

func (j rankedJob[R]) less(k rankedJob[R]) bool {
	return j.rank < k.rank || j.rank == k.rank && j.id < k.id
}

// rankedJobs sorts jobs by a rank, and then by ID. The zero value is empty.
type rankedJobs[R cmp.Ordered] struct{ tree *btree.BTreeG[rankedJob[R]] }

type jobsByRevision = rankedJobs[uint64]

func (r *rankedJobs[R]) add(rank R, id string) {
	if r.tree == nil {
		r.tree = btree.NewBTreeGOptions(rankedJob[R].less, btree.Options{NoLocks: true})
	}
	r.tree.Set(rankedJob[R]{rank, id})
}

// remove must follow an add.
func (r *rankedJobs[R]) remove(rank R, id string) { r.tree.Delete(rankedJob[R]{rank, id}) }

func (r *rankedJobs[R]) len() int {
	if r.tree == nil {
		return 0
	}
	return r.tree.Len()
}

func (r *rankedJobs[R]) min() (first rankedJob[R], ok bool) {
	if r.tree == nil {
		return first, false
	}
	return r.tree.Min()
}

// labeledJobs is a rankedJobs that remembers the rank of each job. The zero value is empty.
type labeledJobs[R cmp.Ordered] struct {
	sorted rankedJobs[R]
	byID   btree.Map[string, R]
}

// add must not be given a job that is present.
func (l *labeledJobs[R]) add(label R, id string) {
	l.sorted.add(label, id)
	l.byID.Set(id, label)
}

func (l *labeledJobs[R]) remove(id string) {
	if label, ok := l.byID.Delete(id); ok {
		l.sorted.remove(label, id)
	}
}

// with returns the lowest ID that has the label, or "".
func (l *labeledJobs[R]) with(label R) (id string) {
	if l.byID.Len() > 0 {
		l.sorted.tree.Ascend(rankedJob[R]{rank: label}, func(j rankedJob[R]) bool {
			if j.rank == label {
				id = j.id
			}
			return false
		})
	}
	return id
}

// without returns an ID that has another label, or "".
func (l *labeledJobs[R]) without(label R) string {
	first, ok := l.sorted.min()
	if !ok || first.rank != label {
		return first.id
	}
	if last, _ := l.sorted.tree.Max(); last.rank != label {
		return last.id
	}
	return ""
}
