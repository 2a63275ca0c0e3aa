package store

import "trivet/store/internal/ledger"

// NextDeadline returns the replicated clock value at which the leader should propose Expire, or false if
// nothing is scheduled. It covers leases, lock waits, sessions, idempotency keys, API tokens, uploads, pools,
// other background work and compaction, but not deadlines in Unix time (see NextDate). The deadline can be in
// the past. It does not lock.
func (s *Store) NextDeadline() (clockMS uint64, ok bool) {
	next := s.next.Load()
	return next, next != ledger.Never
}

// ClockMS returns the replicated clock without locking.
func (s *Store) ClockMS() uint64 { return s.clock.Load() }

// earliest returns the next deadline, whether or not it has passed. Its deadlineMS is never if there is none.
func (st *state) earliest() ledger.Due {
	return st.earliestAmong(func(ledger.DeadlineClass) bool { return true })
}

// earliestAmong is like earliest, but considers only the classes that include accepts. For idempotency keys and
// uploads, the result's id is 0.
func (st *state) earliestAmong(include func(ledger.DeadlineClass) bool) ledger.Due {
	next := ledger.Due{At: ledger.Never, DeadlineMS: ledger.Never}
	for class := range ledger.NumDeadlineClasses {
		if d := st.Dues[class].First(); d != nil && d.Before(&next) && include(class) {
			next = *d
		}
	}
	// Idempotency keys and the upload are not in the heaps. They lose every tie against a deadline that is,
	// whatever its kind.
	if at := st.sessions.NextKeyDeadline(); at < next.DeadlineMS && include(ledger.ClassRetries) {
		next = ledger.Due{DeadlineMS: at, Kind: ledger.DueKeyed, Class: ledger.ClassRetries}
	}
	if at := st.snapshots.uploadDeadline(); at < next.DeadlineMS && include(ledger.ClassHolders) {
		next = ledger.Due{DeadlineMS: at, Kind: ledger.DueUpload, Class: ledger.ClassHolders}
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
	next := st.earliest().DeadlineMS
	if st.keys.canCut() {
		next = min(next, ledger.After(st.ClockMS, cutPauseMS))
	}
	return min(next, st.nextCompaction())
}
