package store

import (
	"cmp"

	"trivet/store/internal/btrees"
)

type rankedJob[R cmp.Ordered] struct {
	rank R
	id   string
}

func (j rankedJob[R]) less(k rankedJob[R]) bool {
	return j.rank < k.rank || j.rank == k.rank && j.id < k.id
}

// rankedJobs sorts jobs by a number, such as a revision, and then by ID. The zero value is empty.
type rankedJobs struct {
	tree *btrees.Items[rankedJob[uint64]]
}

func (r *rankedJobs) add(rank uint64, id string) {
	if r.tree == nil {
		r.tree = btrees.NewItems(rankedJob[uint64].less)
	}
	btrees.OfItems(r.tree).Set(rankedJob[uint64]{rank, id})
}

// remove removes a job, which must have been added.
func (r *rankedJobs) remove(rank uint64, id string) {
	btrees.OfItems(r.tree).Delete(rankedJob[uint64]{rank, id})
}

func (r *rankedJobs) len() int {
	if r.tree == nil {
		return 0
	}
	return btrees.OfItems(r.tree).Len()
}

func (r *rankedJobs) min() (first rankedJob[uint64], ok bool) {
	if r.tree == nil {
		return first, false
	}
	return btrees.OfItems(r.tree).Min()
}

// jobsByRetention sorts dead letters by their retention. The zero value is empty.
type jobsByRetention struct {
	sorted rankedJobs
	byID   btrees.Map[string, uint64]
}

// add adds a job, which must not be present.
func (l *jobsByRetention) add(retentionMS uint64, id string) {
	l.sorted.add(retentionMS, id)
	btrees.Of(&l.byID).Set(id, retentionMS)
}

func (l *jobsByRetention) remove(id string) {
	if retentionMS, ok := btrees.Of(&l.byID).Delete(id); ok {
		l.sorted.remove(retentionMS, id)
	}
}

// without returns the ID of a dead letter whose retention differs from retentionMS, or "".
func (l *jobsByRetention) without(retentionMS uint64) string {
	first, ok := l.sorted.min()
	if !ok || first.rank != retentionMS {
		return first.id
	}
	if last, _ := btrees.OfItems(l.sorted.tree).Max(); last.rank != retentionMS {
		return last.id
	}
	return ""
}

// jobsByUniqueKey sorts jobs by their unique key. The zero value is empty.
type jobsByUniqueKey struct {
	sorted *btrees.Items[rankedJob[string]]
	byID   btrees.Map[string, string]
}

// add adds a job, which must not be present.
func (l *jobsByUniqueKey) add(key, id string) {
	if l.sorted == nil {
		l.sorted = btrees.NewItems(rankedJob[string].less)
	}
	btrees.OfItems(l.sorted).Set(rankedJob[string]{key, id})
	btrees.Of(&l.byID).Set(id, key)
}

func (l *jobsByUniqueKey) remove(id string) {
	if key, ok := btrees.Of(&l.byID).Delete(id); ok {
		btrees.OfItems(l.sorted).Delete(rankedJob[string]{key, id})
	}
}

// with returns the lowest ID that has the key, or "".
func (l *jobsByUniqueKey) with(key string) (id string) {
	if l.sorted != nil {
		btrees.OfItems(l.sorted).Ascend(rankedJob[string]{rank: key}, func(j rankedJob[string]) bool {
			if j.rank == key {
				id = j.id
			}
			return false
		})
	}
	return id
}
