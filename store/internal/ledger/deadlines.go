package ledger

import (
	"cmp"
	"math"
)

// Never stands for no deadline.
const Never = math.MaxUint64

// After returns clockMS+ms, saturating at Never.
func After(clockMS, ms uint64) uint64 {
	if clockMS > Never-ms {
		return Never
	}
	return clockMS + ms
}

// Remaining returns the time until a deadline, or 0 if it has passed.
func (st *State) Remaining(deadlineMS uint64) uint64 {
	return max(deadlineMS, st.ClockMS) - st.ClockMS
}

// ValidDeadline reports whether a deadline is at most maxMS after the clock.
func (st *State) ValidDeadline(deadlineMS, maxMS uint64) bool {
	return deadlineMS <= After(st.ClockMS, maxMS)
}

// DeadlineKind is the kind of object that a deadline belongs to. In the heaps, ties go to the lowest kind. That
// order is part of the state machine, because one command processes only a limited number of deadlines.
type DeadlineKind uint8

const (
	// Leases expire before waits, so a waiter whose wait ends together with the holder's lease gets the lock.
	DueLease DeadlineKind = iota + 1
	DueWaiter
	DueSession
	DueKeyed
	DueUpload
	DuePool
	DueAPIToken
)

// Due is one deadline. The order of expiry depends only on the three fields that Before compares, so it is the
// same on all members.
type Due struct {
	// At is the heap key. It lags behind DeadlineMS after a renewal.
	At         uint64
	DeadlineMS uint64
	ID         uint64
	Index      int32 // the position in the heap
	Kind       DeadlineKind
	Class      DeadlineClass
}

// IsDue reports whether the deadline has passed at a time on the replicated clock.
func (d *Due) IsDue(clockMS uint64) bool { return d.DeadlineMS <= clockMS && d.DeadlineMS != Never }

// Before reports whether d is processed before e.
func (d *Due) Before(e *Due) bool {
	return cmp.Or(cmp.Compare(d.At, e.At), cmp.Compare(d.Kind, e.Kind), cmp.Compare(d.ID, e.ID)) < 0
}

// DeadlineClass groups deadlines that may wait behind each other. From levels.Meter, each class has its own share
// of background work.
type DeadlineClass uint8

const (
	ClassHolders  DeadlineClass = iota // locks and their waiters, pools and their instances, tokens, uploads
	ClassTimeouts                      // urgent leases, such as those of jobs in flight and follower entries
	ClassLeases                        // granted by clients
	ClassTTLs
	ClassDelays
	ClassRetries // sessions and idempotency keys
	NumDeadlineClasses
)

// Urgent reports whether the class has deadlines that delay an application's failover, such as the expiry of a
// crashed lock holder's lease.
func (c DeadlineClass) Urgent() bool { return c <= ClassTimeouts }

// DeadlineQueue has the deadlines on the replicated clock, by class.
type DeadlineQueue [NumDeadlineClasses]DeadlineHeap

func (q *DeadlineQueue) Push(d *Due) { q[d.Class].Push(d) }

func (q *DeadlineQueue) Remove(d *Due) { q[d.Class].Remove(d) }

// DeadlineHeap is a min-heap of deadlines with lazy updates.
//
// A busy session or lease extends its deadline in every entry. That changes only DeadlineMS, and
// DeadlineHeap.First corrects the heap position once the deadline reaches the top. A deadline that moves
// earlier must be removed and pushed again.
type DeadlineHeap struct{ Of []*Due }

func (h *DeadlineHeap) Push(d *Due) {
	d.At = d.DeadlineMS
	d.Index = int32(len(h.Of))
	h.Of = append(h.Of, d)
	h.up(len(h.Of) - 1)
}

func (h *DeadlineHeap) Remove(d *Due) {
	last := len(h.Of) - 1
	at := int(d.Index)
	h.swap(at, last)
	h.Of[last] = nil
	h.Of = h.Of[:last]
	if at < last {
		h.down(at)
		h.up(at)
	}
}

// First returns the earliest deadline, or nil.
func (h *DeadlineHeap) First() *Due {
	for len(h.Of) > 0 {
		top := h.Of[0]
		if top.At == top.DeadlineMS {
			return top
		}
		top.At = top.DeadlineMS
		h.down(0)
	}
	return nil
}

func (h *DeadlineHeap) swap(i, j int) {
	h.Of[i], h.Of[j] = h.Of[j], h.Of[i]
	h.Of[i].Index, h.Of[j].Index = int32(i), int32(j)
}

func (h *DeadlineHeap) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if !h.Of[i].Before(h.Of[parent]) {
			return
		}
		h.swap(i, parent)
		i = parent
	}
}

func (h *DeadlineHeap) down(i int) {
	for {
		smallest := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(h.Of); child++ {
			if h.Of[child].Before(h.Of[smallest]) {
				smallest = child
			}
		}
		if smallest == i {
			return
		}
		h.swap(i, smallest)
		i = smallest
	}
}
