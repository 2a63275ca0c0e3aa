package store

import (
	"slices"

	"github.com/stretchr/testify/require"

	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/datetree"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// requireRestSound checks, between entries, everything derived from leases, locks, sessions and cached results.
func requireRestSound(t require.TestingT, st *state) {
	for _, ofEntry := range []any{st.leases.leaseScratch, st.queues.queueScratch, st.indexes.indexScratch, st.limits.limitScratch} {
		require.Zero(t, ofEntry)
	}
	keys := map[uint64][]string{}
	st.keys.tree.Scan(func(c *keyindex.Chain) bool {
		if id := leaseOf(c.Newest()); id != 0 {
			keys[id] = append(keys[id], c.Key())
		}
		return true
	})
	var rest uint64
	dues := map[*ledger.Due]uint64{}
	audit := &ledger.Audit{Dues: dues}
	var locks, dates, datedKeys, realKeys, provisional int
	btrees.Of(st.leases.byID.Map).Scan(func(id uint64, l lease) bool {
		require.Equal(t, len(keys[id]), l.run.keys.Len(), "lease %d", id)
		if len(keys[id]) > 0 {
			require.Equal(t, keys[id], l.run.keys.All(), "lease %d", id)
		}
		delete(keys, id)
		require.False(t, l.own && l.run.keys.Len() == 0 && st.Settings.Level != levels.Groups, "lease %d of a single put has no key", id)
		if l.lock != "" {
			locks++
			held, ok := st.leases.locks.Get(l.lock)
			require.True(t, ok && held.lease == id, "lease %d and the lock %q", id, l.lock)
		}
		rest += l.hash(id)
		for _, key := range l.run.keys.All() {
			if d, ok := st.leases.real.keys.Get(key); ok || l.real() {
				require.Equal(t, datetree.Date{Deadline: l.realMS, Lease: id}, d, "real-time deadline of %q", key)
				realKeys++
			}
		}
		if _, ok := btrees.Of(&st.leases.real.provisional).Get(id); ok || l.provisional {
			require.True(t, ok && l.provisional, "provisional deadline of lease %d", id)
			provisional++
		}
		if !l.dated {
			dues[&l.run.due] = l.deadlineMS
			return true
		}
		dates++
		require.Same(t, &l.run.due, st.leases.dates.Of[l.run.due.Index])
		for _, key := range l.run.keys.All() {
			d, _ := st.leases.datedKeys.Get(key)
			require.Equal(t, !l.delay, d == datetree.Date{Deadline: l.deadlineMS, Lease: id}, "dated key %q", key)
			datedKeys += int(cast.Bit(!l.delay))
		}
		return true
	})
	require.Empty(t, keys, "keys of leases that are not there")
	require.Equal(t, st.leases.locks.Len(), locks)
	require.Len(t, st.leases.dates.Of, dates)
	require.Len(t, slices.Collect(st.leases.datedKeys.Due("", "", ledger.Never)), datedKeys)
	require.Len(t, slices.Collect(st.leases.real.keys.Due("", "", ledger.Never)), realKeys)
	require.Equal(t, realKeys, st.totals.realKeys)
	require.Equal(t, provisional, btrees.Of(&st.leases.real.provisional).Len())
	queued := 0
	btrees.Of(st.leases.locks.Map).Scan(func(name string, l lock) bool {
		rest += l.hash(name)
		if l.queue != nil {
			btrees.Of(l.queue).Scan(func(token uint64, _ struct{}) bool {
				w, ok := st.leases.waiters.Get(token)
				require.True(t, ok && w.lock == name, "token %d waits for %q", token, name)
				require.Greater(t, token, l.token)
				queued++
				return true
			})
		}
		return true
	})
	require.Equal(t, st.leases.waiters.Len(), queued)
	btrees.Of(st.leases.waiters.Map).Scan(func(token uint64, w waiter) bool {
		rest += w.hash(token)
		dues[w.due] = w.deadlineMS
		return true
	})
	var ofLocks uint64
	btrees.Of(st.leases.locks.Map).Scan(func(name string, l lock) bool { ofLocks += lockBytes(name, l.owner); return true })
	btrees.Of(st.leases.waiters.Map).Scan(func(_ uint64, w waiter) bool { ofLocks += lockBytes(w.lock, w.owner); return true })
	require.EqualValues(t, ofLocks, st.Shares[ledger.SharedLockBytes].Total())
	st.pools.Audit(audit, func(id uint64) (string, uint64) { l, _ := st.leases.byID.Get(id); return l.pool, l.instance })
	st.sessions.Audit(audit)
	for r, n := range map[ledger.Resource]int{
		ledger.SharedLeases: st.leases.byID.Len() - locks - st.totals.ttls,
		ledger.SharedLocks:  locks, ledger.SharedWaiters: queued,
	} {
		require.EqualValues(t, n, st.Shares[r].Total(), ledger.ResourceNames[r])
	}
	st.apiTokens.Audit(audit)
	require.Empty(t, audit.Faults)
	btrees.Of(st.indexes.stale.Map).Scan(func(key string, _ staleDocument) bool {
		require.False(t, st.keys.table.Find(key).Newest().Live(), "stale document %q", key)
		rest += staleHash(key)
		return true
	})
	require.Equal(t, rest, st.totals.rest)

	for class, heap := range st.Dues {
		for i, d := range heap.Of {
			require.EqualValues(t, i, d.Index)
			require.EqualValues(t, class, d.Class)
			deadline, ok := dues[d]
			require.True(t, ok)
			delete(dues, d)
			require.Equal(t, deadline, d.DeadlineMS)
			require.LessOrEqual(t, d.At, d.DeadlineMS)
			require.False(t, i > 0 && d.Before(heap.Of[(i-1)/2]), "the heap's order")
		}
	}
	require.Empty(t, dues, "deadlines that are in no heap")
	if u := st.snapshots.upload; u != nil {
		again := upload{id: u.id, deadlineMS: u.deadlineMS}
		for i := range u.chunkCount() {
			c, err := u.chunkAt(i)
			require.NoError(t, err)
			require.Equal(t, again.size, c.offset)
			again.add(c.data)
		}
		require.Equal(t, u.hash(), again.hash())
	}
	requireFrozen(t, st.leases.byID.Map, st.leases.byID.Frozen)
	requireFrozen(t, st.leases.locks.Map, st.leases.locks.Frozen)
	requireFrozen(t, st.leases.waiters.Map, st.leases.waiters.Frozen)
	requireFrozen(t, st.indexes.stale.Map, st.indexes.stale.Frozen)
}

func requireFrozen[K interface{ ~uint64 | ~string }, V any](t require.TestingT, m, frozen *btrees.Map[K, V]) {
	if frozen != nil {
		require.Equal(t, btrees.Of(m).Keys(), btrees.Of(frozen).Keys())
		require.Equal(t, btrees.Of(m).Values(), btrees.Of(frozen).Values())
	}
}

// recomputedRest recomputes restHash from a View.
func recomputedRest(v *View) uint64 {
	var sum uint64
	btrees.Of(v.rest.leases).Scan(func(id uint64, l lease) bool { sum += l.hash(id); return true })
	btrees.Of(v.rest.locks).Scan(func(name string, l lock) bool { sum += l.hash(name); return true })
	btrees.Of(v.rest.waiters).Scan(func(token uint64, w waiter) bool { sum += w.hash(token); return true })
	sum += v.rest.sessions.Rehash(v.stats.Settings)
	sum += v.rest.pools.Rehash()
	sum += v.rest.apiTokens.Rehash()
	if u := v.rest.upload; u != nil {
		sum += u.hash()
	}
	if v.rest.seed|v.rest.nextID|v.rest.nextToken != 0 {
		sum += statehash.Mix(statehash.Counters, v.rest.seed, v.rest.nextID, v.rest.nextToken)
	}
	return sum
}
