package store

import (
	"cmp"
	"encoding/binary"
	"math"
)

// NextDeadline returns the replicated clock value at which the leader should propose Expire, or
// false if nothing is scheduled. It covers leases, lock waits, sessions, idempotency keys, uploads,
// pools, other background work and compaction. The deadline can be in the past. It does not lock.
func (s *Store) NextDeadline() (clockMS uint64, ok bool) {
	next := s.next.Load()
	return next, next != never
}

// ClockMS returns the replicated clock, without a lock.
func (s *Store) ClockMS() uint64 { return s.clock.Load() }

// never is the deadline if there is none.
const never = math.MaxUint64

// dueKind is what is due. Among several with the same deadline, the lowest kind ends first. That is
// part of the state machine, because one command ends only a limited number.
type dueKind uint8

const (
	// A lease comes before a wait: a request that waits for a lock exactly until its lease ends
	// gets the lock.
	dueLease dueKind = iota + 1
	dueWaiter
	dueSession
	dueKeyed
	dueUpload
	duePool
	dueAPIToken
)

// due is one deadline. Only the three numbers that before compares decide what ends first, so two
// stores never differ in that.
type due struct {
	// at is the heap's key: deadlineMS, or what that was before it was moved.
	at         uint64
	deadlineMS uint64
	id         uint64
	index      int32 // in the heap
	kind       dueKind
	class      dueClass
}

func (d *due) isDue(clockMS uint64) bool { return d.deadlineMS <= clockMS && d.deadlineMS != never }

// dueClass groups deadlines that may wait behind each other. From LevelMeter, each class has its own share
// of background work.
type dueClass uint8

const (
	classHolders  dueClass = iota // locks and their waiters, pools and their instances, tokens, uploads
	classTimeouts                 // jobs in flight and follower entries
	classLeases                   // granted by clients
	classTTLs
	classDelays
	classRetries // sessions and idempotency keys
	dueClasses
)

// urgent reports whether a failover waits for the class.
func (c dueClass) urgent() bool { return c <= classTimeouts }

// dueQueue has the deadlines on the replicated clock, by class.
type dueQueue [dueClasses]dueHeap

func (q *dueQueue) push(d *due)   { q[d.class].push(d) }
func (q *dueQueue) remove(d *due) { q[d.class].remove(d) }

func (d *due) before(e *due) bool {
	return cmp.Or(cmp.Compare(d.at, e.at), cmp.Compare(d.kind, e.kind), cmp.Compare(d.id, e.id)) < 0
}

// dueHeap has deadlines, the earliest first.
//
// A deadline usually only moves to a later time, and that of a busy session or lease does so with
// every entry. So only deadlineMS is changed then. The position in the heap is corrected when the
// deadline has come to the top (first). A deadline that is never the next one costs only the store
// to deadlineMS. The deadline of a pool may also move to an earlier time, so it is removed and
// added again.
type dueHeap struct{ of []*due }

func (h *dueHeap) push(d *due) {
	d.at = d.deadlineMS
	d.index = int32(len(h.of))
	h.of = append(h.of, d)
	h.up(len(h.of) - 1)
}

func (h *dueHeap) remove(d *due) {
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

// first returns the earliest deadline, nil if there is none.
func (h *dueHeap) first() *due {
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

func (h *dueHeap) swap(i, j int) {
	h.of[i], h.of[j] = h.of[j], h.of[i]
	h.of[i].index, h.of[j].index = int32(i), int32(j)
}

func (h *dueHeap) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if !h.of[i].before(h.of[parent]) {
			return
		}
		h.swap(i, parent)
		i = parent
	}
}

func (h *dueHeap) down(i int) {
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

// earliest returns what ends next, however late that is. Its deadline is never if there is nothing.
func (st *state) earliest() due { return st.earliestAmong(func(dueClass) bool { return true }) }

// earliestAmong is earliest for some classes. For idempotency keys and uploads the id is 0.
func (st *state) earliestAmong(include func(dueClass) bool) due {
	next := due{at: never, deadlineMS: never}
	for class := range dueClasses {
		if d := st.dues[class].first(); d != nil && d.before(&next) && include(class) {
			next = *d
		}
	}
	// These two lose every tie, whatever their kind.
	if _, k, ok := btreeOf(st.keyed.m).Min(); ok && k.deadlineMS() < next.deadlineMS && include(classRetries) {
		next = due{deadlineMS: k.deadlineMS(), kind: dueKeyed, class: classRetries}
	}
	if u := st.upload; u != nil && u.deadlineMS < next.deadlineMS && include(classHolders) {
		next = due{deadlineMS: u.deadlineMS, kind: dueUpload, class: classHolders}
	}
	return next
}

// cutPauseMS is how long after an entry the leader proposes another one only to cut history. If
// other entries come sooner, they do that, and none is needed.
const cutPauseMS = 10

// nextDeadline returns what NextDeadline does.
func (st *state) nextDeadline() uint64 {
	if st.hasSteps() {
		return 0 // the leader paces the steps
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

// historySteps is how many times, in the period for which history is retained, an idle cluster
// moves its compact revision because of age. Every entry moves it, so only an idle cluster needs
// this.
const historySteps = 32

// nextCompaction returns when the oldest retained revision, which must exist, can be compacted.
// That is rounded up to a multiple of a step. So a busy minute in the past costs historySteps
// entries at most, and not one for each of its milliseconds.
func (st *state) nextCompaction() uint64 {
	at := after(st.history.runs[0].clockMS, st.settings.HistoryMS)
	step := max(1, st.settings.HistoryMS/historySteps)
	if rest := at % step; rest != 0 {
		at = after(at, step-rest)
	}
	return at
}

// after returns the clock ms later, at most never.
func after(clockMS, ms uint64) uint64 {
	if clockMS > never-ms {
		return never
	}
	return clockMS + ms
}

// keyedOrder returns the key by which idempotency keys are sorted: deadline, then key.
func keyedOrder(deadlineMS uint64, key string) string {
	b := make([]byte, 0, 8+len(key))
	b = binary.BigEndian.AppendUint64(b, deadlineMS)
	return keyString(append(b, key...))
}
