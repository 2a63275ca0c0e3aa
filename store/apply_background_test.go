package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/ledger"
)

func expireWith(work uint32) *trivetpb.Command {
	c := expire()
	c.GetExpire().Work = work
	return c
}

// fillStore applies n operations, 500 to a transaction.
func fillStore(t testing.TB, s *Store, n int, op func(i int) *trivetpb.Op) {
	for first := 0; first < n; first += 500 {
		txn := txnOp()
		for i := first; i < min(first+500, n); i++ {
			txn.GetTxn().Then = append(txn.GetTxn().Then, op(i))
		}
		require.Nil(t, do(t, s, txn).Problem)
	}
}

func documentKey(i int) string { return fmt.Sprintf("d/%07d", i) }

func taggedDocument(i, tags int) string {
	list := make([]string, tags)
	for j := range list {
		list[j] = fmt.Sprintf(`"%d-%d"`, j, i*(j+1)%499)
	}
	return fmt.Sprintf(`{"a":"%d","tags":[%s]}`, i, strings.Join(list, ","))
}

func tagIndex() *trivetpb.Command {
	spec := indexSpec("tags", "d/", false, "/tags")
	spec.Fields[0].Each = true
	return createIndex(spec)
}

// taggedStore returns a store with n indexed documents on one lease of a second.
func taggedStore(t testing.TB, n, tags int) (s *Store, lease uint64) {
	s = storeAt(t, Level)
	fine(t, s, 0, tagIndex())
	lease = fine(t, s, 0, grant(1000)).GetLease().Lease
	fillStore(t, s, n, func(i int) *trivetpb.Op { return leasePut(documentKey(i), taggedDocument(i, tags), lease) })
	return s, lease
}

// Each kind of background work gets a backlog of many steps, and one small item of every other kind is due after it.
func TestBackgroundBacklogDoesNotStarveOtherKindsOfWork(t *testing.T) {
	const backlog, work, clockMS = 3000, 1 << 14, IdempotencyMS + 5000
	hasKey := func(s *Store, key string) bool { _, ok, _ := s.Get([]byte(key)); return ok }
	indexIsReady := func(s *Store, name string) bool {
		i, _ := findIndex(s.state.indexes.all, name)
		return !s.state.indexes.all[i].building()
	}
	documents := func(t *testing.T, s *Store, prefix string, n int) {
		fillStore(t, s, n, func(i int) *trivetpb.Op { return putOp(fmt.Sprint(prefix, i), taggedDocument(i, 1)) })
	}
	sources := map[string]struct {
		// add makes n items under a name, which are due after ttlMS.
		add  func(t *testing.T, s *Store, name string, n int, ttlMS uint64)
		done func(s *Store, name string) bool
	}{
		"locks": {func(t *testing.T, s *Store, name string, n int, ttlMS uint64) {
			for i := range n {
				apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{acquire(fmt.Sprint(name, i), "owner", ttlMS, 0)}})
			}
		}, func(s *Store, _ string) bool { return s.Stats().Locks == 0 }},
		"job timeouts": {func(t *testing.T, s *Store, name string, n int, ttlMS uint64) {
			fillStore(t, s, n, func(int) *trivetpb.Op { return enqueueOp(name, "", 0) })
			for range (n + 99) / 100 {
				do(t, s, receiveOp(&trivetpb.ReceiveOp{Queue: []byte(name), Limit: 100, VisibilityMs: ttlMS}))
			}
		}, func(s *Store, name string) bool {
			q, _ := btrees.Of(&s.state.queues.byName).Get(name)
			return q.keys[partTaken] == 0
		}},
		"delays": {func(t *testing.T, s *Store, name string, n int, ttlMS uint64) {
			fillStore(t, s, n, func(int) *trivetpb.Op { return enqueueOp(name, "", ttlMS) })
		}, func(s *Store, name string) bool {
			q, _ := btrees.Of(&s.state.queues.byName).Get(name)
			return q.keys[partDelayed] == 0
		}},
		"granted leases": {func(t *testing.T, s *Store, name string, n int, ttlMS uint64) {
			for i := range n {
				lease := apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{grant(ttlMS)}})[0].GetLease().Lease
				do(t, s, leasePut(fmt.Sprint(name, i), "", lease))
			}
		}, func(s *Store, _ string) bool { return s.state.Shares[ledger.SharedLeases].Total() == 0 }},
		"TTLs": {func(t *testing.T, s *Store, name string, n int, ttlMS uint64) {
			fillStore(t, s, n, func(i int) *trivetpb.Op { return ttlPut(fmt.Sprint(name, i), "", ttlMS+uint64(n-i)/10) })
		}, func(s *Store, name string) bool { return !hasKey(s, name+"0") }},
		"sessions": {func(t *testing.T, s *Store, _ string, n int, ttlMS uint64) {
			for range n {
				apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{openSession(ttlMS, false)}})
			}
		}, func(s *Store, _ string) bool { return s.Stats().Sessions == 0 }},
		"builds": {func(t *testing.T, s *Store, name string, n int, _ uint64) {
			documents(t, s, name, buildStepKeys+n)
			apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(indexSpec(name, name, false, "/a"))}})
		}, indexIsReady},
		"stale entries": {func(t *testing.T, s *Store, name string, n int, _ uint64) {
			s.eagerWork = 0
			apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(indexSpec(name, name, false, "/a"))}})
			documents(t, s, name, n)
			do(t, s, deleteRangeOp(name, name+"~"))
		}, func(s *Store, _ string) bool { return s.state.indexes.stale.Len() == 0 }},
	}
	for slow, large := range sources {
		t.Run(slow, func(t *testing.T) {
			s := storeAt(t, Level)
			large.add(t, s, "a", backlog, 1000)
			names := map[string]string{}
			for kind, small := range sources {
				if kind != slow || kind == "builds" {
					names[kind] = fmt.Sprint("z", len(names), "-")
					small.add(t, s, names[kind], 1, 2000)
					require.False(t, small.done(s, names[kind]), kind)
				}
			}
			s = restored(t, s) // the classes must survive
			apply(t, s, &trivetpb.Entry{ClockMs: clockMS, Commands: []*trivetpb.Command{expireWith(work)}})
			require.LessOrEqual(t, s.Work(), uint64(2*work))
			for kind, name := range names {
				require.True(t, sources[kind].done(s, name), kind)
			}
			require.False(t, large.done(s, "a"))
			for steps := 0; !large.done(s, "a"); steps++ {
				require.Less(t, steps, 4, "alone, it gets all of each step")
				apply(t, s, &trivetpb.Entry{ClockMs: clockMS, Commands: []*trivetpb.Command{expire()}})
			}
			requireSound(t, s, false)
		})
	}
}

func TestLockExpiryIsNotDelayedByExpiringLeasesWithManyKeys(t *testing.T) {
	s := storeAt(t, Level)
	for n := range 3 {
		lease := fineFast(t, s, grant(1000)).GetLease().Lease
		fillStore(t, s, EntryWork/keyWork, func(i int) *trivetpb.Op { return leasePut(fmt.Sprint(n, "/", i), "", lease) })
	}
	fineFast(t, s, acquire("leader", "crashed", 2000, 0))
	apply(t, s, &trivetpb.Entry{ClockMs: 2000, Commands: []*trivetpb.Command{expire()}})
	require.Equal(t, []uint64{0, 2}, []uint64{s.Stats().Locks, s.Stats().Leases})
}

// No command here visits a range or parses a document, so only the check between commands can bound the entry.
func TestEntryOfManySmallCommandsDefersThoseBeyondItsWorkLimit(t *testing.T) {
	const keys = 500
	for name, prepare := range map[string]func(t *testing.T) (s *Store, commands int, command func(i int) *trivetpb.Command){
		"deletes by key": func(t *testing.T) (*Store, int, func(int) *trivetpb.Command) {
			s, _ := taggedStore(t, 12*keys, 20)
			return s, 12, func(i int) *trivetpb.Command {
				txn := txnOp()
				for j := range keys {
					txn.GetTxn().Then = append(txn.GetTxn().Then, deleteOp(documentKey(i*keys+j)))
				}
				return opCommand(txn)
			}
		},
		"puts": func(t *testing.T) (*Store, int, func(int) *trivetpb.Command) {
			s, _ := taggedStore(t, 0, 0)
			return s, 1000, func(i int) *trivetpb.Command { return opCommand(putOp(documentKey(i), taggedDocument(i, 64))) }
		},
		"receives": func(t *testing.T) (*Store, int, func(int) *trivetpb.Command) {
			s := storeAt(t, Level)
			fillStore(t, s, 12_000, func(int) *trivetpb.Op { return enqueueOp("q", "", 0) })
			return s, 120, func(int) *trivetpb.Command {
				return opCommand(receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q"), Limit: 100}))
			}
		},
		"joins": func(t *testing.T) (*Store, int, func(int) *trivetpb.Command) {
			s := storeAt(t, Level)
			fineFast(t, s, putPool("p", MaxPartitions))
			return s, 200, func(i int) *trivetpb.Command { return join("p", fmt.Sprint("i", i), fmt.Sprint("host:", i+1)) }
		},
		"renewals of a TTL with many keys": func(t *testing.T) (*Store, int, func(int) *trivetpb.Command) {
			s := storeAt(t, Level)
			fineFast(t, s, createToken("shop", 1, mayWrite("d/")))
			do(t, s, ttlPut("d/", "", 60_000))
			head, _, _ := s.Get([]byte("d/"))
			fillStore(t, s, 10_000, func(i int) *trivetpb.Op { return leasePut(documentKey(i), "", head.Lease) })
			attach := txnOp()
			for i := range keys {
				attach.GetTxn().Then = append(attach.GetTxn().Then, leasePut(documentKey(i), "", head.Lease))
			}
			fineFast(t, s, by(1, opCommand(attach)))
			require.Less(t, s.Work(), uint64(20_000), "a transaction checks a lease once")
			return s, 200, func(int) *trivetpb.Command { return by(1, keepAlive(head.Lease)) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, n, command := prepare(t)
			lease := fineFast(t, s, grant(60_000)).GetLease().Lease
			var waiting []*trivetpb.Command
			for i := range n {
				waiting = append(waiting, command(i))
			}
			entries := 0
			for ; len(waiting) > 0; entries++ {
				results := apply(t, s, &trivetpb.Entry{Commands: append(waiting, keepAlive(lease))})
				require.Less(t, s.Work(), uint64(EntryWork*5/2))
				require.Nil(t, results[0].Problem, "the first command always fits")
				require.Nil(t, results[len(waiting)].Problem, "a renewal always fits")
				var deferred []*trivetpb.Command
				for i, c := range waiting {
					if p := results[i].Problem; p != nil {
						require.True(t, p.IsDeferral(), p)
						deferred = append(deferred, c)
					}
				}
				waiting = deferred
			}
			require.Greater(t, entries, 1)
		})
	}
}

func TestEntryWithARangeDeleteAndAThousandIndexedPutsDefersNoCommand(t *testing.T) {
	s, _ := taggedStore(t, 0, 0)
	fine(t, s, 0, createIndex(indexSpec("a", "d/", true, "/a")))
	fillStore(t, s, 50_000, func(i int) *trivetpb.Op { return putOp(fmt.Sprint("old/", i), "") })
	ops := []*trivetpb.Op{deleteRangeOp("old/", "old0")}
	for i := range 1023 {
		ops = append(ops, putOp(documentKey(i), taggedDocument(i, 3)))
	}
	for _, r := range apply(t, s, entryOf(0, ops...)) {
		require.Nil(t, r.Problem)
	}
}
