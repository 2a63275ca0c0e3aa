package store

import (
	"cmp"
	"encoding/binary"
	"slices"
	"unicode/utf8"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/pools"
	"trivet/store/internal/statehash"
	"trivet/store/internal/validate"
)

// writeLeases writes the leases. They precede the versions, so that a reader can attach keys in one pass.
func (v *View) writeLeases(out *recordWriter) {
	m := &trivetpb.SnapshotLease{}
	record := &trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Lease{Lease: m}}
	btrees.Of(v.rest.leases).Scan(func(id uint64, l lease) bool {
		m.Id, m.TtlMs, m.DeadlineMs, m.Own, m.Lock, m.Pool = id, l.ttlMS, l.deadlineMS, l.own, cast.Bytes(l.lock), cast.Bytes(l.pool)
		m.Owner, m.Delay, m.Dated, m.Urgent = l.owner, l.delay, l.dated, l.urgent
		m.RealMs, m.Provisional = l.realMS, l.provisional
		out.write(record)
		return out.err == nil
	})
}

// waitersPerRecord limits the waiters in one record, because a queue can reach 100 MB.
const waitersPerRecord = 1000

// writeLocks writes each lock, with its queue in as many records as it needs.
func (v *View) writeLocks(out *recordWriter) {
	// A View cannot read the writer's queues, so it derives them from the waiters, which are in token order.
	type place struct {
		token uint64
		waiter
	}
	waiting := make([]place, 0, btrees.Of(v.rest.waiters).Len())
	btrees.Of(v.rest.waiters).Scan(func(token uint64, w waiter) bool {
		waiting = append(waiting, place{token, w})
		return true
	})
	slices.SortStableFunc(waiting, func(a, b place) int { return cmp.Compare(a.lock, b.lock) })
	btrees.Of(v.rest.locks).Scan(func(name string, l lock) bool {
		held, _ := btrees.Of(v.rest.leases).Get(l.lease)
		m := &trivetpb.SnapshotLock{
			Name:   cast.Bytes(name),
			Holder: &trivetpb.LockHolder{Token: l.token, Lease: l.lease, Owner: l.owner, TtlMs: held.ttlMS},
		}
		for ; len(waiting) > 0 && waiting[0].lock == name; waiting = waiting[1:] {
			if len(m.Queue) == waitersPerRecord {
				out.write(lockRecord(m))
				m = &trivetpb.SnapshotLock{Name: m.Name}
			}
			w := waiting[0]
			m.Queue = append(m.Queue, &trivetpb.SnapshotWaiter{
				Waiter:     &trivetpb.LockHolder{Token: w.token, Owner: w.owner, TtlMs: w.ttlMS},
				DeadlineMs: w.deadlineMS,
				Account:    w.account,
			})
		}
		out.write(lockRecord(m))
		return out.err == nil
	})
}

func lockRecord(m *trivetpb.SnapshotLock) *trivetpb.SnapshotRecord {
	return &trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Lock{Lock: m}}
}

// attach counts a key of a lease, and returns how many it has so far, or 0 if there is no such lease. For a
// lease in in.ttls, the returned lease has only own set.
func (in *nonKeyReader) attach(id uint64, key string) (_ lease, keys int) {
	if ttl := in.ttls.find(id); ttl != nil {
		ttl.keys++
		return lease{own: true}, int(ttl.keys)
	}
	l, ok := in.rest.leases.byID.Get(id)
	switch {
	case !ok:
		return l, 0
	case in.keep != keepLeases:
		l.run.keys.AddLast(key)
		if l.real() {
			in.rest.moveRealKey(key, false, id, &l)
		}
		return l, l.run.keys.Len()
	}
	n, _ := btrees.Of(&in.attached).Get(id)
	btrees.Of(&in.attached).Set(id, n+1)
	return l, n + 1
}

// lockName returns the name under which the reader tracks a lock. To save memory, it is a hash of the real name
// unless the mode is keepAll.
func (in *nonKeyReader) lockName(name []byte) string {
	if in.keep == keepAll || len(name) == 0 {
		return cast.String(name)
	}
	return string(binary.LittleEndian.AppendUint64(nil, statehash.OfText(cast.String(name))))
}

// validTTL reports whether a TTL is allowed at the file's level. own is set for that of a per-key lease.
func (in *nonKeyReader) validTTL(ttlMS uint64, own bool) bool {
	level, shortest := in.rest.Settings.Level, uint64(MinTTLMS)
	if own {
		shortest = ledger.ShortestKeyTTL(level)
	}
	return ledger.CheckTTLBetween(ttlMS, shortest, ledger.LongestTTL(level)) == nil
}

func (in *nonKeyReader) addLease(m *trivetpb.SnapshotLease) string {
	limited := !m.GetOwn() || in.rest.Settings.Level < levels.Data
	switch {
	case m == nil || validate.HasUnknown(m), m.Delay && limited, m.Dated && (!m.Own || in.rest.Settings.Level < levels.Dated),
		m.Urgent && (!m.Own || m.Dated || in.rest.Settings.Level < levels.Meter),
		m.RealMs != 0 && (!m.Own || m.Dated || m.Delay || m.Urgent || in.rest.Settings.Level < levels.RealTime), m.Provisional && m.RealMs == 0:
		return "a lease has a field that is not known"
	case m.Id <= in.lastLease || m.Id >= 1<<ledger.IDBits && in.rest.Settings.Level < levels.Etcd: // from levels.Etcd, clients may choose any ID
		return "a lease's id is not after the one before"
	case m.RealMs > MaxUnixMS, m.Dated && (m.TtlMs != 0 || m.DeadlineMs == 0 || m.DeadlineMs > MaxUnixMS),
		!m.Dated && (!in.validTTL(m.TtlMs, m.Own) || !in.rest.ValidDeadline(m.DeadlineMs, m.TtlMs)):
		return "a lease's ttl or deadline"
	case len(m.Lock) > MaxLockNameBytes || (m.Own && len(m.Lock) > 0):
		return "a lease's lock"
	case len(m.Pool) > 0 && (m.Own || len(m.Lock) > 0 || pools.CheckName(m.Pool) != nil || in.rest.Settings.Level < levels.Pools):
		return "a lease's pool"
	case !in.rest.ValidOwner(m.Owner) || (m.Own || len(m.Lock) > 0 || len(m.Pool) > 0) && !in.rest.ValidAccount(m.Owner):
		return "a lease's owner"
	case limited && int64(in.leases[cast.Bit(len(m.Lock) > 0)]) >= in.rest.Ceiling(ledger.SharedLeases), in.rest.Settings.Level < levels.Shares && in.leaseCount() >= ledger.MaxLeases:
		return "there are too many leases"
	}
	in.lastLease = m.Id
	in.leases[cast.Bit(len(m.Lock) > 0)] += int(cast.Bit(limited))
	l := lease{ttlMS: m.TtlMs, deadlineMS: m.DeadlineMs, lock: cast.String(m.Lock), pool: cast.String(m.Pool), own: m.Own, delay: m.Delay, dated: m.Dated, urgent: m.Urgent, owner: m.Owner}
	l.realMS, l.provisional = m.RealMs, m.Provisional
	if in.keep == keepLeases && l.own {
		in.addTTL(m.Id, l)
		return ""
	}
	in.rest.addLease(m.Id, l)
	if in.keep != keepAll && l.lock != "" {
		l, _ = in.rest.leases.byID.Get(m.Id)
		l.lock = in.lockName(m.Lock)
		in.rest.leases.byID.Set(m.Id, l)
	}
	return ""
}

func (in *nonKeyReader) addLock(m *trivetpb.SnapshotLock) string {
	if m == nil || validate.HasUnknown(m) || (m.Holder != nil && validate.HasUnknown(m.Holder)) {
		return "a lock has a field that is not known"
	}
	name := cast.String(m.Name)
	h := m.Holder
	if h == nil {
		if len(m.Queue) == 0 || name != in.lastLock || in.lastQueue != waitersPerRecord {
			return "a lock has no holder"
		}
	} else {
		l, ok := in.rest.leases.byID.Get(h.Lease)
		switch {
		case checkLockName(m.Name) != nil || name <= in.lastLock:
			return "a lock's name is not after the one before"
		case !ok || l.lock != in.lockName(m.Name) || l.ttlMS != h.TtlMs:
			return "a lock's lease is not the lock's"
		case !in.validHolder(h):
			return "a lock's holder"
		}
		in.lastToken = h.Token
		in.locks++
		held := lock{token: h.Token, lease: h.Lease, owner: h.Owner}
		if in.keep == keepAll {
			in.rest.setLock(name, l.owner, held)
		} else {
			in.rest.totals.rest += held.hash(name)
		}
	}
	in.lastLock, in.lastQueue = name, len(m.Queue)
	for _, w := range m.Queue {
		switch {
		case w == nil || w.Waiter == nil || validate.HasUnknown(w) || validate.HasUnknown(w.Waiter):
			return "one who waits has a field that is not known"
		case w.Waiter.Token <= in.lastToken:
			return "one who waits came before the one before him"
		case w.Waiter.Lease != 0 || !in.validTTL(w.Waiter.TtlMs, false) || !in.rest.ValidDeadline(w.DeadlineMs, MaxWaitMS) || !in.validHolder(w.Waiter), !in.rest.ValidAccount(w.Account):
			return "one who waits"
		case int64(in.waiters) >= in.rest.Ceiling(ledger.SharedWaiters):
			return "there are too many who wait"
		}
		in.waiters++
		in.lastToken = w.Waiter.Token
		waits := waiter{lock: name, owner: w.Waiter.Owner, account: w.Account, ttlMS: w.Waiter.TtlMs, deadlineMS: w.DeadlineMs}
		if in.keep == keepAll {
			l, _ := in.rest.leases.locks.Get(name)
			in.rest.addWaiter(name, l, w.Waiter.Token, waits)
		} else {
			in.rest.totals.rest += waits.hash(w.Waiter.Token)
		}
	}
	return ""
}

// validHolder checks a holder's or waiter's owner, and that its token has been issued and is not a duplicate.
func (in *nonKeyReader) validHolder(h *trivetpb.LockHolder) bool {
	if h.Token == 0 || h.Token > in.rest.nextToken || len(h.Owner) > MaxOwnerBytes || !utf8.ValidString(h.Owner) {
		return false
	}
	_, taken := btrees.Of(&in.tokens).Set(h.Token, struct{}{})
	return !taken
}

func (in *nonKeyReader) BindLease(id uint64, pool string, instance uint64) bool {
	l, ok := in.rest.leases.byID.Get(id)
	if !ok || l.pool != pool || l.instance != 0 {
		return false
	}
	in.rest.totals.rest -= l.hash(id)
	l.instance = instance
	in.rest.totals.rest += l.hash(id)
	in.rest.leases.byID.Set(id, l)
	return true
}

// moveLeases gives st the leases that outlast a restore, with deadlines on its clock. It reuses their memory,
// because every key may have one.
func (in *snapshotReader) moveLeases(st *state) {
	st.leases.byID, in.rest.leases.byID = in.rest.leases.byID, st.leases.byID
	for class := range st.Dues {
		st.Dues[class].Of = in.rest.Dues[class].Of[:0]
	}
	st.leases.dates.Of = in.rest.leases.dates.Of[:0]
	st.leases.real, st.totals.realKeys = in.rest.leases.real, in.rest.totals.realKeys
	for i := 0; i < st.leases.byID.Len(); {
		id, l, _ := btrees.Of(st.leases.byID.Map).GetAt(i)
		if l.holds() {
			st.leases.byID.Remove(id)
			continue
		}
		leftMS := l.ttlMS
		if l.own && st.Settings.Level >= levels.Restore {
			leftMS = min(leftMS, l.deadlineMS-min(l.deadlineMS, in.header.ClockMs))
		}
		if !l.dated {
			l.deadlineMS = ledger.After(st.ClockMS, leftMS)
		}
		st.scheduleLease(id, l)
		i++
	}
}

// dropEmptyTTLs removes the leases of TTLs that have no key.
func (st *state) dropEmptyTTLs() {
	var empty []uint64 // collected first, because dropLease changes the map
	btrees.Of(st.leases.byID.Map).Scan(func(id uint64, l lease) bool {
		if l.own && l.run.keys.Len() == 0 {
			empty = append(empty, id)
		}
		return true
	})
	for _, id := range empty {
		l, _ := st.leases.byID.Get(id)
		st.dropLease(id, l)
	}
}

// verifyLeases checks that the leases match the locks, instances and keys of the whole file. badOwnerPool is the result
// of pools.Loader.Finish. It is reported here because the order of the errors is part of the state machine.
func (in *nonKeyReader) verifyLeases(badOwnerPool string) error {
	var locks, instances int
	var empty uint64
	btrees.Of(in.rest.leases.byID.Map).Scan(func(id uint64, l lease) bool {
		if l.lock != "" {
			locks++
		}
		if l.instance != 0 {
			instances++
		} else if l.pool != "" {
			instances = -in.rest.leases.byID.Len() // a pool lease without an instance: force the check below to fail
		}
		if l.own && l.run.keys.Len() == 0 {
			empty = id
		}
		return true
	})
	for id, ttl := range in.ttls.all {
		if ttl.keys == 0 {
			empty = id
		}
	}
	switch {
	case locks != in.locks:
		return corruptf("%d leases are of locks, and there are %d locks", locks, in.locks)
	case instances != in.rest.pools.Instances():
		return corruptf("leases are of instances that are not there")
	case badOwnerPool != "":
		return corruptf("a partition of the pool %q is owned by no instance of it", badOwnerPool)
	case empty != 0 && in.refusesLeftover(levels.Leftovers):
		return corruptf("lease %d is of a single put, and has no key", empty)
	}
	return nil
}
