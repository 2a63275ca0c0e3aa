package store

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/agetree"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
)

func marked(op *trivetpb.Op) *trivetpb.Op {
	op.GetPut().Evictable = true
	return op
}

// sizedPut returns a put of an item that counts the given bytes toward a quota.
func sizedPut(key string, bytes int) *trivetpb.Op {
	return putOp(key, strings.Repeat("x", bytes-len(key)-itemOverheadBytes))
}

func storeWithQuota(t testing.TB, quota uint64) *Store { return storeWithQuotaAt(t, Level, quota) }

func liveItems(s *Store) map[string]Item {
	v, _ := s.View(0) // the current revision is always available
	defer v.Close()
	items := map[string]Item{}
	for i := range v.Range(nil, RangeOptions{}) {
		items[i.Key] = i
	}
	return items
}

// settleEvictions applies the Expire commands that the leader would propose, and returns their number.
func settleEvictions(t testing.TB, s *Store) (steps int) {
	for ; s.state.hasSteps(); steps++ {
		require.Less(t, steps, 1000)
		apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{expire()}})
	}
	return steps
}

// requireEvictablesSound recomputes the totals of evictable keys, and checks that only such keys were evicted.
func requireEvictablesSound(t require.TestingT, st *state) {
	var all, shared, overridden agetree.Size
	main := &st.limits.evictables.main
	groups := map[*evictGroup]*[sizeClasses]agetree.Size{main: {}}
	for _, q := range st.limits.childQuotas {
		groups[&q.overridden] = new([sizeClasses]agetree.Size)
	}
	count, underQuota := 0, make([]uint64, len(st.limits.quotas))
	st.keys.tree.Scan(func(c *keyindex.Chain) bool {
		if v := c.Newest(); v.Evictable() {
			size := evictableSize(c.Key(), v)
			group := st.limits.groupOf(c.Key())
			class := &groups[group][sizeClass(size.Bytes)]
			count, all, *class = count+1, all.Plus(size), class.Plus(size)
			switch {
			case st.limits.covered(c.Key()):
			case group == main:
				shared = shared.Plus(size)
			default:
				overridden = overridden.Plus(size)
			}
			for i := range st.limits.quotas {
				underQuota[i] += size.Bytes * cast.Bit(st.limits.quotas[i].counts(c.Key()))
			}
		} else if v.Evicted() && v.Prev() != nil {
			require.True(t, v.Prev().Evictable(), "the ordinary key %q was evicted", c.Key())
		}
		return true
	})
	e := &st.limits.evictables
	require.Equal(t, []any{count, all, shared, overridden}, []any{st.totals.evictables, e.all, e.shared, e.overridden})
	for group, classes := range groups {
		for class, size := range classes {
			if got := group[class].Size(agetree.Range{}); got != size {
				require.Equal(t, size, got)
			}
		}
	}
	require.Equal(t, st.limits.lastReads.Len(), st.totals.lastReads)
	btrees.Of(st.limits.lastReads.Map).Scan(func(key string, revision uint64) bool {
		v := st.keys.table.Find(key).Newest()
		require.True(t, v.Evictable() && v.Mod < revision && revision <= st.revision, "the last read of %q", key)
		return true
	})
	for i, bytes := range underQuota {
		require.Equal(t, bytes, st.limits.quotas[i].EvictableBytes)
	}
}

func TestEvictionMatchesItsRulesUnderPrefixQuotas(t *testing.T) {
	const quota = 12_000
	prefixes := []string{"a/", "a/b/", "c/"}
	rapid.Check(t, func(t *rapid.T) {
		s, limits, lastReads := New(), map[string]uint64{}, map[string]uint64{}
		save := func() []byte {
			v, _ := s.View(0)
			defer v.Close()
			var file bytes.Buffer
			require.NoError(t, v.WriteSnapshot(&file))
			return file.Bytes()
		}
		snapshot, log := save(), []*trivetpb.Command(nil)
		run := func(c *trivetpb.Command) *trivetpb.Result {
			log = append(log, c)
			results, err := s.Apply(s.Index()+1, &trivetpb.Entry{Commands: []*trivetpb.Command{c}})
			require.NoError(t, err)
			requireSound(t, s, true)
			return results[0]
		}
		raise := func(t *rapid.T) {
			run(settingsEntry(&trivetpb.Settings{Level: rapid.Uint64Range(levels.Eviction, Level).Draw(t, "level"), QuotaBytes: quota}).Commands[0])
		}
		raise(t)
		keys := rapid.StringMatching(`(|a/|a/b/|b/|c/|d/)[0-5]`)
		type limit struct {
			bytes         uint64
			match         func(string) bool
			onlyEvictable bool
		}
		limitsInOrder := func() []limit {
			under := func(prefix string) func(string) bool {
				return func(key string) bool { return strings.HasPrefix(key, prefix) }
			}
			all := []limit{{quota / 4, func(key string) bool {
				return !slices.ContainsFunc(sorted(limits), func(p string) bool { return under(p)(key) })
			}, true}}
			for _, p := range sorted(limits) {
				all = append(all, limit{limits[p], under(p), false})
			}
			if s.Level() >= levels.Reads {
				slices.Reverse(all[1:])
			}
			return append(all, limit{quota, anyKey, false})
		}
		used := func(state map[string]Item, l limit) (bytes uint64) {
			for _, i := range state {
				bytes += sizeOfItem(i) * cast.Bit(l.match(i.Key) && (i.Evictable || !l.onlyEvictable))
			}
			return bytes
		}
		write := func(t *rapid.T) {
			before, revision := liveItems(s), s.Revision()
			want := maps.Clone(before)
			var puts []*trivetpb.Op
			for _, key := range rapid.SliceOfNDistinct(keys, 1, 4, rapid.ID).Draw(t, "keys") {
				op := sizedPut(key, rapid.SampledFrom([]int{140, 255, 256, 700, 1024, 2500}).Draw(t, "bytes"))
				op.GetPut().Evictable = rapid.IntRange(0, 3).Draw(t, "mark") > 0
				puts, want[key] = append(puts, op), Item{Key: key, Value: op.GetPut().Value, ModRevision: revision + 1, Evictable: op.GetPut().Evictable}
			}
			fits := true
			for _, l := range limitsInOrder() {
				needed := beyond(used(want, l), max(l.bytes, used(before, l)))
				fits = fits && modelOrder{s.Level(), revision, lastReads}.evict(want, l.match, needed) >= needed
			}
			if p := run(opCommand(txnOp(puts...))).Problem; fits {
				require.Nil(t, p)
				require.Equal(t, sorted(want), sorted(liveItems(s)))
			} else {
				require.Equal(t, trivetpb.Code_QUOTA_EXCEEDED, p.GetCode())
				require.Equal(t, before, liveItems(s))
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"write": write, "write2": write, "write3": write, "write4": write,
			"quota": func(t *rapid.T) {
				prefix, bytes := rapid.SampledFrom(prefixes).Draw(t, "prefix"), rapid.SampledFrom([]uint64{0, 1000, 4000, 50_000}).Draw(t, "limit")
				if limits[prefix] = bytes; bytes == 0 {
					delete(limits, prefix)
				}
				run(quotaCommand(prefix, bytes))
			},
			"level": raise,
			"report": func(t *rapid.T) {
				before, revision := liveItems(s), s.Revision()
				read := rapid.SliceOfN(rapid.OneOf(keys, rapid.SampledFrom(append(sorted(before), "none"))), 0, 4).Draw(t, "keys")
				p := run(readReport(read...)).Problem
				require.Equal(t, s.Level() < levels.Reads, p != nil)
				require.Equal(t, []any{before, revision}, []any{liveItems(s), s.Revision()})
				for _, key := range read {
					lastReads[key] = revision * cast.Bit(p == nil) // a later write has a higher revision
				}
			},
			"settle": func(t *rapid.T) {
				for steps := 0; s.state.hasSteps(); steps++ {
					require.Less(t, steps, 10)
					want, all := liveItems(s), limitsInOrder()
					for _, l := range slices.Concat(all[1:len(all)-1], all[:1], all[len(all)-1:]) {
						if (modelOrder{s.Level(), s.Revision(), lastReads}).evict(want, l.match, beyond(used(want, l), l.bytes)) > 0 {
							break
						}
					}
					run(expire())
					require.Equal(t, sorted(want), sorted(liveItems(s)))
				}
				for _, l := range limitsInOrder() {
					require.True(t, used(liveItems(s), l) <= l.bytes || used(liveItems(s), limit{0, l.match, true}) == 0)
				}
			},
			"reload": func(t *rapid.T) {
				snapshot, log = save(), nil
				require.NoError(t, s.Restore(bytes.NewReader(snapshot)))
			},
			"crash": func(t *rapid.T) {
				before, replayed := s.Stats(), log
				s, log = New(), nil
				require.NoError(t, s.Restore(bytes.NewReader(snapshot)))
				for _, c := range replayed {
					run(c)
				}
				require.Equal(t, before, s.Stats())
			},
			"restore": func(t *rapid.T) {
				for _, c := range uploadAll(1, save(), 1<<20) {
					require.Nil(t, run(c).Problem)
				}
			},
		})
	})
}

func TestOnlyAPutChangesTheMark(t *testing.T) {
	s := storeAt(t, Level)
	for name, op := range map[string]*trivetpb.Op{"add": addOp("n", 1), "patch": patchOp("doc", `{"a":1}`), "touch": touchFor("n", 5000)} {
		fine(t, s, 0, opCommand(txnOp(marked(putOp("n", "1")), marked(putOp("doc", "{}")))), opCommand(op))
		require.True(t, liveItems(s)["n"].Evictable && liveItems(s)["doc"].Evictable, name)
	}
	hash := s.Stats().Hash
	fine(t, s, 0, opCommand(deleteOp("n")), opCommand(addOp("n", 1)), opCommand(putOp("doc", "{}")))
	require.False(t, liveItems(s)["n"].Evictable || liveItems(s)["doc"].Evictable)
	require.NotEqual(t, hash, s.Stats().Hash)
	require.Zero(t, s.Stats().EvictableBytes)
}

func TestTheMarkIsPartOfTheStateHash(t *testing.T) {
	ordinary, evictable := storeAt(t, Level), storeAt(t, Level)
	do(t, ordinary, putOp("a", ""))
	do(t, evictable, marked(putOp("a", "")))
	require.NotEqual(t, ordinary.Stats().Hash, evictable.Stats().Hash)
}

func TestTheMarkNeedsItsLevelAndAKeyThatNoQueueOrPoolOwns(t *testing.T) {
	nested := opCommand(txnOp(txnOp(marked(putOp("a", "")))))
	refused(t, storeAt(t, levels.Eviction-1), 0, trivetpb.Code_BAD_REQUEST, nested)
	for _, key := range []string{"queues/q/data/1", "pools/p/followers/f"} {
		refused(t, storeAt(t, Level), 0, trivetpb.Code_BAD_REQUEST, opCommand(marked(putOp(key, ""))))
	}
}

func TestAFloodOfPagesEvictsNoSmallEntryAndBlocksNoWriteAtLevel13(t *testing.T) {
	const quota, throttles, pages = 4 << 20, 500, 1000
	s := storeWithQuotaAt(t, levels.LRU-1, quota)
	for i := range throttles {
		do(t, s, marked(sizedPut(fmt.Sprint("cache/throttle/", i), 300)))
	}
	for i := range pages {
		require.Nil(t, do(t, s, marked(sizedPut(fmt.Sprint("cache/page/", i), 20_000))).Problem)
		require.LessOrEqual(t, s.Stats().EvictableBytes, uint64(quota/4))
	}
	require.EqualValues(t, throttles, view(t, s, 0).Count(PrefixRange([]byte("cache/throttle/"))))
	require.Equal(t, throttles+pages-s.Stats().Keys, s.WorkStats().Evictions)
	for i := range quota / 4096 {
		require.Nil(t, do(t, s, sizedPut(fmt.Sprint("orders/", i), 4096)).Problem)
	}
	require.Zero(t, s.Stats().EvictableBytes)
	refused(t, s, 0, trivetpb.Code_QUOTA_EXCEEDED, opCommand(marked(putOp("cache/a", ""))))
}

func TestTheShareCountsTheTTLsThatTheQuotaCharges(t *testing.T) {
	longtest.Skip(t)
	const quota = 48 << 20
	s := New()
	apply(t, s, settingsEntry(&trivetpb.Settings{Level: Level, QuotaBytes: quota, Capacity: &trivetpb.Capacity{MemoryBytes: 512 << 20, Automatic: true}}))
	for i := 0; s.WorkStats().Evictions < 1000; i++ {
		require.Nil(t, do(t, s, marked(ttlPut(fmt.Sprint(i), "", 60_000))).Problem)
	}
	settleEvictions(t, s)
	stats := s.Stats()
	require.Greater(t, stats.Bytes, s.state.totals.bytes, "no TTL is charged")
	require.Equal(t, stats.Bytes, stats.EvictableBytes)
	require.InDelta(t, stats.Quota()/4-500, stats.Bytes, 500)
	require.Equal(t, stats.Keys, stats.Leases)
}

func TestEvictionStaysWithinTheWorkOfAnEntry(t *testing.T) {
	s := storeWithQuota(t, 32<<20)
	for i := 0; s.WorkStats().Evictions == 0; i++ {
		do(t, s, marked(putOp(fmt.Sprint("small/", i), "")))
	}
	large := &trivetpb.Entry{}
	for i := range 4 {
		large.Commands = append(large.Commands, opCommand(marked(sizedPut(fmt.Sprint("large/", i), 1<<20))))
	}
	evictions := s.WorkStats().Evictions
	results := apply(t, s, large)
	require.Nil(t, results[0].Problem)
	require.Equal(t, trivetpb.NewDeferral(), results[3].Problem)
	require.Less(t, s.Work(), uint64(2*EntryWork))
	require.Equal(t, s.Stats().Keys, uint64(len(liveItems(s))))
	require.InDelta(t, 2<<20/139, s.WorkStats().Evictions-evictions, 200, "the evictions of a deferred write do not count")

	fine(t, s, 0, quotaCommand("small/", 1000))
	require.Greater(t, settleEvictions(t, s), 5)
	require.Less(t, s.WorkStats().MaxEntryWork, uint64(2*EntryWork))
	require.InDelta(t, 900, s.state.limits.quotas[0].UsedBytes, 100)
}

func TestOneWriteEvictsALimitedNumberOfKeys(t *testing.T) {
	longtest.Skip(t)
	s := storeWithQuota(t, 64<<20)
	var marks []*trivetpb.Op
	for i := range 15 {
		do(t, s, sizedPut(fmt.Sprint("large/", i), 1<<20))
		mark := marked(putOp(fmt.Sprint("large/", i), ""))
		mark.GetPut().KeepValue, marks = true, append(marks, mark)
	}
	for i := 0; s.WorkStats().Evictions == 0; i++ {
		do(t, s, marked(putOp(fmt.Sprint(i), "")))
	}
	require.Equal(t, trivetpb.Code_TOO_LARGE, do(t, s, txnOp(marks...)).Problem.GetCode())
	require.EqualValues(t, 1, s.WorkStats().Evictions)
	require.Less(t, s.Work(), uint64(MaxDeleteKeys*keyWork), "the write evicted keys before it was refused")
	require.Nil(t, do(t, s, txnOp(marks[:4]...)).Problem)
}

func TestAWriteThatCannotFitEvictsNothingFirst(t *testing.T) {
	const keys = 1000
	s := storeAt(t, Level)
	fine(t, s, 0, quotaCommand("a/", 200*keys))
	for i := range keys {
		do(t, s, marked(sizedPut(fmt.Sprint("a/", i), 200)))
	}
	refused(t, s, 0, trivetpb.Code_QUOTA_EXCEEDED, opCommand(sizedPut("a/large", 200*keys+1)))
	require.Less(t, s.Work(), uint64(keys*keyWork))
	fine(t, s, 0, opCommand(sizedPut("a/large", 200*keys)))
}

func TestEvictableKeysGiveWayToIndexesAndPools(t *testing.T) {
	const quota = 1 << 20
	for name, c := range map[string]*trivetpb.Command{
		"index": createIndex(decimalIndex("n", false, "/n")),
		"pool":  {Command: &trivetpb.Command_PoolPut{PoolPut: &trivetpb.PoolPut{Name: []byte("p")}}},
	} {
		s := storeWithQuota(t, quota)
		fine(t, s, 0, quotaCommand("cache/", 2*quota))
		for i := range 100 {
			do(t, s, putOp(fmt.Sprint("a/", i), `{"n":1}`))
		}
		for i := 0; s.WorkStats().Evictions == 0; i++ {
			do(t, s, marked(putOp(fmt.Sprint("cache/", i), "")))
		}
		fine(t, s, 0, c)
		settleEvictions(t, s)
		for _, x := range s.state.indexes.all {
			require.EqualValues(t, 100, x.count, name)
			require.Equal(t, trivetpb.Code_OK, x.failure, name)
		}
		require.LessOrEqual(t, s.Stats().Bytes, uint64(quota), name)
	}
}

// fullLevel12 has everything that snapshot format 9 added.
func fullLevel12(t testing.TB) *Store {
	s := storeAt(t, 12)
	fine(t, s, 1000, seedMarker(0xfeed), quotaCommand("cache/", 300),
		opCommand(marked(putOp("cache/old", "1"))), opCommand(marked(ttlPut("cache/a", "2", 5000))), opCommand(marked(putOp("cache/b", "3"))), opCommand(marked(putOp("other", "4"))))
	require.EqualValues(t, 1, s.WorkStats().Evictions)
	return s
}

func TestGoldenSnapshotOfFormat9RestoresTheSameState(t *testing.T) {
	s, old := fullLevel12(t), New()
	require.NoError(t, old.Restore(bytes.NewReader(golden(t, "snapshot9.golden", snapshotOf(t, s).Bytes()))))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, rawRecords(t, view(t, s, 0)), rawRecords(t, view(t, old, 0)))
	requireSound(t, old, false)
}

func TestTheWorkOfAnEvictionDoesNotGrowWithTheNumberOfQuotas(t *testing.T) {
	workWith := func(quotas int) uint64 {
		s := storeWithQuota(t, 1<<20)
		for i := range quotas {
			fine(t, s, 0, quotaCommand(fmt.Sprintf("%02d/limited/", i), 1000))
		}
		for i := range 1900 {
			do(t, s, marked(putOp(fmt.Sprintf("%02d/%04d", i%MaxPrefixQuotas, i), "")))
		}
		require.Nil(t, do(t, s, marked(sizedPut("large", 100_000))).Problem)
		require.Greater(t, s.WorkStats().Evictions, uint64(500))
		return s.Work()
	}
	require.Less(t, workWith(MaxPrefixQuotas), 2*workWith(0))
}

func TestTheIndexEntriesOfEvictedKeysCountAsFreed(t *testing.T) {
	const limit, needed = 1 << 20, 100_000
	document := `{"n":[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,25,26,27,28,29,30]}`
	for _, ofPrefix := range []bool{false, true} {
		s, spec := storeWithQuota(t, 2*limit), decimalIndex("n", false, "/n")
		spec.Fields[0].Each = true
		quota := quotaCommand("a/", 2*limit)
		quota.GetQuotaSet().Indexes = &ofPrefix
		fine(t, s, 0, quota, createIndex(spec))
		limitTo := func(bytes uint64) {
			if quota.GetQuotaSet().LimitBytes = bytes; ofPrefix {
				fine(t, s, 0, quota)
			} else {
				apply(t, s, settingsEntry(&trivetpb.Settings{Level: Level, QuotaBytes: bytes}))
			}
		}
		limitTo(limit)
		for i := 0; s.WorkStats().Evictions == 0; i++ {
			require.Nil(t, do(t, s, marked(putOp(fmt.Sprint("a/", i), document))).Problem)
		}
		require.Nil(t, do(t, s, sizedPut("a/large", needed)).Problem)
		settleEvictions(t, s)
		require.InDelta(t, limit, s.Stats().Bytes, 3000, "after a write")
		limitTo(limit - needed)
		settleEvictions(t, s)
		require.InDelta(t, limit-needed, s.Stats().Bytes, 3000, "after the limit was lowered")
		requireDerivedSound(t, s.state)
	}
}
