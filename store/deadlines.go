package store

import (
	"cmp"
	"encoding/binary"
	"math"
)

// NextDeadline returns the replicated clock value at which the leader should propose Expire, or false if
// nothing is scheduled. It covers leases, lock waits, sessions, idempotency keys, API tokens, uploads, pools,
// other background work and compaction, but not deadlines in Unix time (see NextDate). The deadline can be in
// the past. It does not lock.
func (s *Store) NextDeadline() (clockMS uint64, ok bool) {
	next := s.next.Load()
	return next, next != never
}

// ClockMS returns the replicated clock without locking.
func (s *Store) ClockMS() uint64 { return s.clock.Load() }

// never stands for no deadline.
const never = math.MaxUint64

// deadlineKind is the kind of object that a deadline belongs to. In the heaps, ties go to the lowest kind. That
// order is part of the state machine, because one command processes only a limited number of deadlines.
type deadlineKind uint8

const (
	// Leases expire before waits, so a waiter whose wait ends together with the holder's lease gets the lock.
	dueLease deadlineKind = iota + 1
	dueWaiter
	dueSession
	dueKeyed
	dueUpload
	duePool
	dueAPIToken
)

// due is one deadline. The order of expiry depends only on the three fields that before compares, so it is the
// same on all members.
type due struct {
	// at is the heap key. It lags behind deadlineMS after a renewal.
	at         uint64
	deadlineMS uint64
	id         uint64
	index      int32 // the position in the heap
	kind       deadlineKind
	class      deadlineClass
}

func (d *due) isDue(clockMS uint64) bool { return d.deadlineMS <= clockMS && d.deadlineMS != never }

// deadlineClass groups deadlines that may wait behind each other. From levelMeter, each class has its own share
// of background work.
type deadlineClass uint8

const (
	classHolders  deadlineClass = iota // locks and their waiters, pools and their instances, tokens, uploads
	classTimeouts                      // urgent leases, such as those of jobs in flight and follower entries
	classLeases                        // granted by clients
	classTTLs
	classDelays
	classRetries // sessions and idempotency keys
	numDeadlineClasses
)

// urgent reports whether the class has deadlines that delay an application's failover, such as the expiry of a
// crashed lock holder's lease.
func (c deadlineClass) urgent() bool { return c <= classTimeouts }

// deadlineQueue has the deadlines on the replicated clock, by class.
type deadlineQueue [numDeadlineClasses]deadlineHeap

func (q *deadlineQueue) push(d *due)   { q[d.class].push(d) }
func (q *deadlineQueue) remove(d *due) { q[d.class].remove(d) }

func (d *due) before(e *due) bool {
	return cmp.Or(cmp.Compare(d.at, e.at), cmp.Compare(d.kind, e.kind), cmp.Compare(d.id, e.id)) < 0
}

// deadlineHeap is a min-heap of deadlines with lazy updates.
//
// A busy session or lease extends its deadline in every entry. That changes only deadlineMS, and
// deadlineHeap.first corrects the heap position once the deadline reaches the top. A deadline that moves
// earlier must be removed and pushed again.
type deadlineHeap struct{ of []*due }

func (h *deadlineHeap) push(d *due) {
	d.at = d.deadlineMS
	d.index = int32(len(h.of))
	h.of = append(h.of, d)
	h.up(len(h.of) - 1)
}

func (h *deadlineHeap) remove(d *due) {
	last := len(h.of) - 1
	at := int(d.index)
	h.swap(at, last)
	h.of[last] = nil
	h.of = h.of[:last]
	if at < last {
		h.down(at)
		h.up(at)
	}
}

// first returns the earliest deadline, or nil.
func (h *deadlineHeap) first() *due {
	for len(h.of) > 0 {
		top := h.of[0]
		if top.at == top.deadlineMS {
			return top
		}
		top.at = top.deadlineMS
		h.down(0)
	}
	return nil
}

func (h *deadlineHeap) swap(i, j int) {
	h.of[i], h.of[j] = h.of[j], h.of[i]
	h.of[i].index, h.of[j].index = int32(i), int32(j)
}

func (h *deadlineHeap) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if !h.of[i].before(h.of[parent]) {
			return
		}
		h.swap(i, parent)
		i = parent
	}
}

func (h *deadlineHeap) down(i int) {
	for {
		smallest := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(h.of); child++ {
			if h.of[child].before(h.of[smallest]) {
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

// earliest returns the next deadline, whether or not it has passed. Its deadlineMS is never if there is none.
func (st *state) earliest() due { return st.earliestAmong(func(deadlineClass) bool { return true }) }

// earliestAmong is like earliest, but considers only the classes that include accepts. For idempotency keys and
// uploads, the result's id is 0.
func (st *state) earliestAmong(include func(deadlineClass) bool) due {
	next := due{at: never, deadlineMS: never}
	for class := range numDeadlineClasses {
		if d := st.dues[class].first(); d != nil && d.before(&next) && include(class) {
			next = *d
		}
	}
	// Idempotency keys and the upload are not in the heaps. They lose every tie against a deadline that is,
	// whatever its kind.
	if _, k, ok := btreeOf(st.idempotencyByDeadline.m).Min(); ok && k.deadlineMS() < next.deadlineMS && include(classRetries) {
		next = due{deadlineMS: k.deadlineMS(), kind: dueKeyed, class: classRetries}
	}
	if u := st.upload; u != nil && u.deadlineMS < next.deadlineMS && include(classHolders) {
		next = due{deadlineMS: u.deadlineMS, kind: dueUpload, class: classHolders}
	}
	return next
}

// cutPauseMS is how long after an entry the leader proposes another one just to cut history. On a busy cluster,
// ordinary entries come sooner and do the cutting.
const cutPauseMS = 10

// nextDeadline computes the value that NextDeadline returns.
func (st *state) nextDeadline() uint64 {
	if st.hasSteps() {
		return 0 // due at once; the leader limits how often it proposes Expire
	}
	next := st.earliest().deadlineMS
	if st.canCut() {
		next = min(next, after(st.clockMS, cutPauseMS))
	}
	if len(st.history.runs) == 0 {
		return next
	}
	return min(next, st.nextCompaction())
}

// historySteps is how often per retention period an idle cluster advances its compact revision. A busy cluster
// advances it with every entry.
const historySteps = 32

// nextCompaction returns when the oldest retained revision, which must exist, can be compacted. The time is
// rounded up to a step, so that compacting a busy period takes at most historySteps entries rather than one per
// millisecond.
func (st *state) nextCompaction() uint64 {
	at := after(st.history.runs[0].clockMS, st.settings.HistoryMS)
	step := max(1, st.settings.HistoryMS/historySteps)
	if rest := at % step; rest != 0 {
		at = after(at, step-rest)
	}
	return at
}

// after returns clockMS+ms, saturating at never.
func after(clockMS, ms uint64) uint64 {
	if clockMS > never-ms {
		return never
	}
	return clockMS + ms
}

// keyedOrder returns the sort key of an idempotency key: its deadline, then the key.
func keyedOrder(deadlineMS uint64, key string) string {
	b := make([]byte, 0, 8+len(key))
	b = binary.BigEndian.AppendUint64(b, deadlineMS)
	return keyString(append(b, key...))
}
