package store

import (
	"github.com/stretchr/testify/require"
	"slices"

	"trivet/store/internal/datetree"
	"trivet/store/internal/keyindex"
)

// requireRestSound checks, between entries, everything derived from leases, locks, sessions and cached results.
func requireRestSound(t require.TestingT, st *state) {
	keys := map[uint64][]string{}
	st.tree.Scan(func(c *keyindex.Chain) bool {
		if id := leaseOf(c.Newest()); id != 0 {
			keys[id] = append(keys[id], c.Key())
		}
		return true
	})
	var rest uint64
	dues := map[*due]uint64{}
	var locks, dates, datedKeys, realKeys, provisional int
	btreeOf(st.leases.m).Scan(func(id uint64, l lease) bool {
		require.Equal(t, len(keys[id]), l.run.keys.Len(), "lease %d", id)
		if len(keys[id]) > 0 {
			require.Equal(t, keys[id], l.run.keys.all(), "lease %d", id)
		}
		delete(keys, id)
		require.False(t, l.own && l.run.keys.Len() == 0 && st.settings.Level != levelGroups, "lease %d of a single put has no key", id)
		if l.lock != "" {
			locks++
			held, ok := st.locks.get(l.lock)
			require.True(t, ok && held.lease == id, "lease %d and the lock %q", id, l.lock)
		}
		rest += l.hash(id)
		for _, key := range l.run.keys.all() {
			if d, ok := st.real.keys.Get(key); ok || l.real() {
				require.Equal(t, datetree.Date{Deadline: l.realMS, Lease: id}, d, "real-time deadline of %q", key)
				realKeys++
			}
		}
		if _, ok := btreeOf(&st.real.provisional).Get(id); ok || l.provisional {
			require.True(t, ok && l.provisional, "provisional deadline of lease %d", id)
			provisional++
		}
		if !l.dated {
			dues[&l.run.due] = l.deadlineMS
			return true
		}
		dates++
		require.Same(t, &l.run.due, st.dates.of[l.run.due.index])
		for _, key := range l.run.keys.all() {
			d, _ := st.datedKeys.Get(key)
			require.Equal(t, !l.delay, d == datetree.Date{Deadline: l.deadlineMS, Lease: id}, "dated key %q", key)
			datedKeys += int(bit(!l.delay))
		}
		return true
	})
	require.Empty(t, keys, "keys of leases that are not there")
	require.Equal(t, st.locks.len(), locks)
	require.Len(t, st.dates.of, dates)
	require.Len(t, slices.Collect(st.datedKeys.Due("", "", never)), datedKeys)
	require.Len(t, slices.Collect(st.real.keys.Due("", "", never)), realKeys)
	require.Equal(t, realKeys, st.totals.realKeys)
	require.Equal(t, provisional, btreeOf(&st.real.provisional).Len())
	queued := 0
	btreeOf(st.locks.m).Scan(func(name string, l lock) bool {
		rest += l.hash(name)
		if l.queue != nil {
			btreeOf(l.queue).Scan(func(token uint64, _ struct{}) bool {
				w, ok := st.waiters.get(token)
				require.True(t, ok && w.lock == name, "token %d waits for %q", token, name)
				require.Greater(t, token, l.token)
				queued++
				return true
			})
		}
		return true
	})
	require.Equal(t, st.waiters.len(), queued)
	btreeOf(st.waiters.m).Scan(func(token uint64, w waiter) bool {
		rest += w.hash(token)
		dues[w.due] = w.deadlineMS
		return true
	})
	var ofLocks uint64
	btreeOf(st.locks.m).Scan(func(name string, l lock) bool { ofLocks += lockBytes(name, l.owner); return true })
	btreeOf(st.waiters.m).Scan(func(_ uint64, w waiter) bool { ofLocks += lockBytes(w.lock, w.owner); return true })
	require.EqualValues(t, ofLocks, st.shares[sharedLockBytes].Total())
	var instances, partitions int
	btreeOf(st.pools.m).Scan(func(name string, p *pool) bool {
		require.Equal(t, p.hashNow(), p.hash, "pool %q", name)
		requirePoolSum(t, p)
		rest += p.hash
		partitions += len(p.parts)
		require.False(t, p.run.changed)
		require.Empty(t, append(p.run.changedInstances, make([]uint64, len(p.run.parts))...))
		if p.run.scheduled {
			dues[&p.run.due] = p.run.due.deadlineMS
		}
		id, _ := btreeOf(&st.poolByID).Get(p.id)
		require.Equal(t, name, id)
		btreeOf(p.instances).Scan(func(token uint64, in instance) bool {
			instances++
			l, ok := st.leases.get(in.lease)
			require.True(t, ok && l.pool == name && l.instance == token, "the lease of %q", in.id)
			same, _ := btreeOf(&p.run.byID).Get(in.id)
			require.Equal(t, token, same)
			same, _ = btreeOf(&p.run.address).Get(in.address)
			require.Equal(t, token, same)
			return true
		})
		require.Equal(t, []int{btreeOf(p.instances).Len(), btreeOf(p.instances).Len()}, []int{btreeOf(&p.run.byID).Len(), btreeOf(&p.run.address).Len()})
		return true
	})
	require.Equal(t, []int{instances, partitions}, []int{st.instances, st.partitions})
	var count, bytes, client, ofKeys uint64
	nodes := 0
	btreeOf(st.sessions.m).Scan(func(id uint64, s *session) bool {
		require.Equal(t, s.hashNow(), s.hash)
		require.False(t, s.closed)
		rest += s.hash
		dues[s.due] = s.deadlineMS
		own := resultCache{}
		for i, p := range s.pages {
			require.True(t, i == 0 || s.pages[i-1].number < p.number)
			used := 0
			for n, a := range p.of {
				r := p.cachedResult(uint64(n))
				if r == nil {
					continue
				}
				seq := p.number*resultsPerPage + uint64(n)
				require.Greater(t, seq, s.ack)
				require.Equal(t, st.chargeOf(r), a.bytes)
				used++
				own.bytes += a.bytes
				own.sum += resultHash(id, seq, a.bytes)
			}
			require.Positive(t, used)
			require.Equal(t, used, p.used)
			own.count += uint32(used)
		}
		require.Equal(t, []uint64{uint64(own.count), own.bytes, own.sum}, []uint64{uint64(s.count), s.bytes, s.sum})
		count, bytes, rest = count+uint64(own.count), bytes+own.bytes, rest+own.sum
		if s.node {
			nodes++
		} else {
			client += own.bytes
		}
		return true
	})
	require.Equal(t, st.nodeSessions, nodes)
	btreeOf(st.idempotencyByDeadline.m).Scan(func(order string, k *idempotencyEntry) bool {
		require.Equal(t, keyedOrder(k.deadlineMS(), scopedKey(k.key(), k.owner())), order)
		same := st.keyedOf(k.key(), k.owner())
		require.Same(t, k, same)
		require.Equal(t, st.newKeyed(k.key(), k.owner(), k.deadlineMS(), k.result(), k.compact).bytes, k.bytes)
		count, bytes, ofKeys, rest = count+1, bytes+k.bytes, ofKeys+k.bytes, rest+k.hash()
		return true
	})
	require.Equal(t, btreeOf(&st.idempotencyByKey).Len(), st.idempotencyByDeadline.len())
	require.Equal(t, []uint64{count, bytes, client, ofKeys}, []uint64{st.resultCount, st.resultBytes, uint64(st.shares[sharedResultBytes].Total()), uint64(st.shares[sharedKeyedBytes].Total())})
	for r, n := range map[resource]int{
		sharedSessions: st.sessions.len() - nodes, sharedLeases: st.leases.len() - locks - st.totals.ttls,
		sharedLocks: locks, sharedWaiters: queued, sharedInstances: instances,
	} {
		require.EqualValues(t, n, st.shares[r].Total(), resourceNames[r])
	}
	btreeOf(st.apiTokens.m).Scan(func(id uint64, token apiToken) bool {
		require.Equal(t, id, token.Id)
		rest += token.hash()
		require.Equal(t, token.DeadlineMs != 0, token.due != nil)
		if token.due != nil {
			dues[token.due] = token.DeadlineMs
		}
		return true
	})
	require.True(t, st.hadAPITokens || st.apiTokens.len() == 0)
	btreeOf(st.stale.m).Scan(func(key string, _ staleDocument) bool {
		require.False(t, st.table.Find(key).Newest().Live(), "stale document %q", key)
		rest += staleHash(key)
		return true
	})
	require.Equal(t, rest, st.totals.rest)

	for class, heap := range st.dues {
		for i, d := range heap.of {
			require.EqualValues(t, i, d.index)
			require.EqualValues(t, class, d.class)
			deadline, ok := dues[d]
			require.True(t, ok)
			delete(dues, d)
			require.Equal(t, deadline, d.deadlineMS)
			require.LessOrEqual(t, d.at, d.deadlineMS)
			require.False(t, i > 0 && d.before(heap.of[(i-1)/2]), "the heap's order")
		}
	}
	require.Empty(t, dues, "deadlines that are in no heap")
	if u := st.upload; u != nil {
		again := upload{id: u.id, deadlineMS: u.deadlineMS}
		for i := range u.chunkCount() {
			c, err := u.chunkAt(i)
			require.NoError(t, err)
			require.Equal(t, again.size, c.offset)
			again.add(c.data)
		}
		require.Equal(t, u.hash(), again.hash())
	}
	requireFrozen(t, st.leases.m, st.leases.frozen)
	requireFrozen(t, st.locks.m, st.locks.frozen)
	requireFrozen(t, st.waiters.m, st.waiters.frozen)
	requireFrozen(t, st.sessions.m, st.sessions.frozen)
	requireFrozen(t, st.pools.m, st.pools.frozen)
	requireFrozen(t, st.idempotencyByDeadline.m, st.idempotencyByDeadline.frozen)
	requireFrozen(t, st.stale.m, st.stale.frozen)
	requireFrozen(t, st.apiTokens.m, st.apiTokens.frozen)
}

// requirePoolSum computes the sum of a pool's hashes again.
func requirePoolSum(t require.TestingT, p *pool) {
	var sum uint64
	for i, x := range p.parts {
		sum += p.hashOf(i, x)
	}
	btreeOf(p.instances).Scan(func(_ uint64, in instance) bool { sum += in.hash(p); return true })
	require.Equal(t, sum, p.sum, "pool %q", p.name)
}

func requireFrozen[K interface{ ~uint64 | ~string }, V any](t require.TestingT, m, frozen *sortedMap[K, V]) {
	if frozen != nil {
		require.Equal(t, btreeOf(m).Keys(), btreeOf(frozen).Keys())
		require.Equal(t, btreeOf(m).Values(), btreeOf(frozen).Values())
	}
}

// recomputedRest recomputes restHash from a View.
func recomputedRest(v *View) uint64 {
	var sum uint64
	of := state{settings: v.stats.Settings}
	btreeOf(v.rest.leases).Scan(func(id uint64, l lease) bool { sum += l.hash(id); return true })
	btreeOf(v.rest.locks).Scan(func(name string, l lock) bool { sum += l.hash(name); return true })
	btreeOf(v.rest.waiters).Scan(func(token uint64, w waiter) bool { sum += w.hash(token); return true })
	btreeOf(v.rest.sessions).Scan(func(id uint64, s *session) bool {
		sum += s.hashNow()
		for _, p := range s.pages {
			for i := range uint64(resultsPerPage) {
				if r := p.cachedResult(i); r != nil {
					sum += resultHash(id, p.number*resultsPerPage+i, of.chargeOf(r))
				}
			}
		}
		return true
	})
	btreeOf(v.rest.pools).Scan(func(_ string, p *pool) bool { sum += p.hashNow(); return true })
	btreeOf(v.rest.idempotencyByDeadline).Scan(func(_ string, k *idempotencyEntry) bool { sum += k.hash(); return true })
	btreeOf(v.rest.apiTokens).Scan(func(_ uint64, token apiToken) bool { sum += token.hash(); return true })
	if v.rest.hadAPITokens {
		sum += mix(hashHadTokens)
	}
	if u := v.rest.upload; u != nil {
		sum += u.hash()
	}
	if v.rest.seed|v.rest.nextID|v.rest.nextToken != 0 {
		sum += mix(hashCounters, v.rest.seed, v.rest.nextID, v.rest.nextToken)
	}
	return sum
}
