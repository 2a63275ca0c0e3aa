package groupcommit

import (
	"math/bits"
	"slices"
)

// The ordinary queue can hold a backlog of proposals that are each too small for the bulkQueue. Every second batch then
// begins with the smallest proposals, and the others follow the order of arrival. So a write waits only for the queued
// writes that are less than twice its size, wherever the bulkQueue begins, and none starves.

// backlogBytes is the charged size of the ordinary queue from which small proposals overtake the others.
const backlogBytes = 2 * maxBatchBytes

// sizeClass returns the same class for all proposals between two powers of two.
func sizeClass(s segment) int { return bits.Len64(uint64(s.p.size)) }

// overtake moves the smallest proposals of a backlog to its front, if it is their turn. It returns how many commands
// the next batch may have.
func (q *Queue) overtake() (limit int) {
	if q.overtook || q.bytes.Total() < backlogBytes {
		q.overtook = false
		return maxBatchCommands
	}
	var total int64
	var ofClass [64]int64
	for _, s := range q.queue {
		total += s.p.size
		ofClass[sizeClass(s)] += s.p.size
	}
	if total < backlogBytes {
		return maxBatchCommands
	}
	// The classes overtake as far as they fit in a batch that is still small.
	tooLarge, fitting := 0, int64(0)
	for ; fitting+ofClass[tooLarge] < bulkBytes; tooLarge++ {
		fitting += ofClass[tooLarge]
	}
	// Unless the next class is the largest, its oldest proposals fill up the batch. Otherwise, a burst of small writes
	// would keep itself and all later ones behind the backlog.
	var room int64
	if fitting+ofClass[tooLarge] < total {
		room = maxBatchBytes - fitting
	}
	var first, filling []segment
	q.queue = slices.DeleteFunc(q.queue, func(s segment) bool {
		class := sizeClass(s)
		if class < tooLarge {
			first, limit = append(first, s), limit+s.to-s.from
		} else if class == tooLarge {
			if room -= s.p.size; room >= 0 {
				filling = append(filling, s)
				return true
			}
		}
		return class < tooLarge
	})
	first = append(first, filling...)
	if q.queue, q.overtook = slices.Insert(q.queue, 0, first...), len(first) > 0; limit == 0 || len(filling) > 0 {
		return maxBatchCommands
	}
	return limit
}
