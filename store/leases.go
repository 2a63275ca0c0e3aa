package store

import (
	"trivet/store/internal/btrees"
	"trivet/store/internal/datetree"
	"trivet/store/internal/ledger"
)

// leaseRoom holds the leases, which also implement the TTLs of keys, and the locks.
type leaseRoom struct {
	byID    btrees.COW[uint64, lease]
	locks   btrees.COW[string, lock]
	waiters btrees.COW[uint64, waiter] // by token
	// dates has the deadlines of dated leases, and datedKeys those of the keys that expire with them.
	dates     ledger.DeadlineHeap
	datedKeys datetree.Tree
	real      realTTLs

	leaseScratch
}

// leaseScratch is what the current entry has done to leases and locks. It is zero between entries.
type leaseScratch struct {
	// granted and orphans track the current command's leases of keys with a TTL; see leases_attach.go.
	granted, orphans []uint64
	// renewals are the leases that the current command renews if it succeeds.
	renewals []leaseRenewal
	// conflicting lists the overdue keys that hold a unique index value, or space in a quota, that the current
	// command needs.
	conflicting []string
	// expiredBytes is the size of the expired items that wait for commitExpiries.
	expiredBytes uint64
	// writtenOverdue lists the keys that were already overdue when the entry wrote them. They expire after its
	// last command, unless only a part of the entry is applied.
	writtenOverdue []string
	// changedTokens lists the lock tokens that started or stopped waiting or holding; see awaiting.
	changedTokens []uint64
}

func newLeaseRoom() leaseRoom {
	return leaseRoom{byID: btrees.NewCOW[uint64, lease](), locks: btrees.NewCOW[string, lock](), waiters: btrees.NewCOW[uint64, waiter]()}
}

// get returns a lease, and whether it exists.
func (room *leaseRoom) get(id uint64) (lease, bool) { return room.byID.Get(id) }

// counts returns the number of leases, and how many of them are dated.
func (room *leaseRoom) counts() (all, dated int) { return room.byID.Len(), len(room.dates.Of) }

func (room *leaseRoom) beginCommand() { room.granted = room.granted[:0] }

// endEntry returns the lock tokens whose waiting calls must be woken.
func (room *leaseRoom) endEntry() (changedTokens []uint64) {
	changedTokens, room.leaseScratch = room.changedTokens, leaseScratch{}
	return changedTokens
}

func (room *leaseRoom) isFrozen() bool {
	return room.byID.Frozen != nil && room.locks.Frozen != nil && room.waiters.Frozen != nil
}

func (room *leaseRoom) freeze() {
	btrees.Freeze(&room.byID)
	btrees.Freeze(&room.locks)
	btrees.Freeze(&room.waiters)
}

// share gives a new View the frozen copies.
func (room *leaseRoom) share(v *View) {
	v.rest.leases, v.rest.locks, v.rest.waiters = room.byID.Frozen, room.locks.Frozen, room.waiters.Frozen
}

func (room *leaseRoom) addStats(stats *Stats) {
	stats.Leases, stats.Locks, stats.Waiters = uint64(room.byID.Len()), uint64(room.locks.Len()), uint64(room.waiters.Len())
}
