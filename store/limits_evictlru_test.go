package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// bothRules are the levels that evict by size times age, and the least recently used key.
var bothRules = []uint64{levels.LRU - 1, levels.LRU}

func storeWithQuotaAt(t testing.TB, level, quota uint64) *Store {
	s := New()
	apply(t, s, settingsEntry(&trivetpb.Settings{Level: level, QuotaBytes: quota}))
	return s
}

// cacheUnder writes evictable keys of 200 bytes, each in its own revision.
func cacheUnder(t testing.TB, s *Store, prefix string, keys int) {
	for i := range keys {
		require.Nil(t, do(t, s, marked(sizedPut(fmt.Sprintf("%s%03d", prefix, i), 200))).Problem)
	}
}

func countsUnder(t testing.TB, s *Store, prefixes ...string) (counts []int) {
	for _, prefix := range prefixes {
		counts = append(counts, int(view(t, s, 0).Count(PrefixRange([]byte(prefix)))))
	}
	return counts
}

func TestUnreadSmallKeysEvictNoLargeKeyThatIsRead(t *testing.T) {
	s := storeAt(t, levels.LRU)
	fine(t, s, 0, quotaCommand("cache/", 100_000), opCommand(marked(sizedPut("cache/report", 20_000))))
	for i := range 50 {
		cacheUnder(t, s, fmt.Sprint("cache/", i, "-"), 30)
		_, found, _ := s.Get([]byte("cache/report"))
		require.True(t, found, "after %d floods", i)
		reportReads(t, s)
	}
}

func TestAFullTenantEvictsNoNeighbor(t *testing.T) {
	for level, want := range map[uint64][]int{levels.LRU - 1: {5, 10, 6}, levels.LRU: {10, 10, 6}} {
		s := storeWithQuotaAt(t, level, 4*6000)
		fine(t, s, 0, eachCommand("t/", 2000))
		for _, tenant := range []string{"t/a/", "t/b/", "t/c/"} {
			cacheUnder(t, s, tenant, 10)
		}
		fine(t, s, 0, opCommand(marked(sizedPut("t/c/large", 1000))))
		require.Equal(t, want, countsUnder(t, s, "t/a/", "t/b/", "t/c/"), "level %d", level)
	}
}

func TestAQuotaInsideAChildEvictsBeforeTheChild(t *testing.T) {
	for level, want := range map[uint64][]int{levels.LRU - 1: {1, 1}, levels.LRU: {2, 1}} {
		s := storeAt(t, level)
		fine(t, s, 0, eachCommand("t/", 600), quotaCommand("t/a/x/", 200), quotaCommand("z/", 200))
		cacheUnder(t, s, "t/a/old", 2)
		cacheUnder(t, s, "t/a/x/", 1)
		cacheUnder(t, s, "z/", 1)
		fine(t, s, 0, opCommand(txnOp(marked(sizedPut("t/a/x/new", 200)), marked(sizedPut("z/new", 200)))))
		require.Equal(t, want, countsUnder(t, s, "t/a/old", "t/a/x/"), "level %d", level)
	}
}

func TestBackgroundWorkEvictsFromTheInnermostLimit(t *testing.T) {
	for name, outer := range map[string]*trivetpb.Command{
		"prefix":                 quotaCommand("t/", 3000),
		"prefix without a slash": quotaCommand("t/n", 3000),
		"child":                  eachCommand("t/", 3000),
		"share":                  settingsEntry(&trivetpb.Settings{Level: levels.LRU, QuotaBytes: 4 * 3000}).Commands[0],
	} {
		s := storeAt(t, levels.LRU)
		cacheUnder(t, s, "t/n/old", 5)
		cacheUnder(t, s, "t/n/full/", 20)
		fine(t, s, 0, outer, eachCommand("t/n/", 2000))
		for s.state.hasSteps() {
			applyOne(t, s, expireWith(1))
		}
		require.Equal(t, []int{5, 10}, countsUnder(t, s, "t/n/old", "t/n/full/"), name)
	}
}

func TestADefaultForItsSiblingsDoesNotChangeAQuota(t *testing.T) {
	for level, want := range map[uint64]int{levels.LRU - 1: 0, levels.LRU: 25} {
		s := storeWithQuotaAt(t, level, 4*3000)
		fine(t, s, 0, quotaCommand("t/big/", 6000))
		cacheUnder(t, s, "t/big/", 25)
		fine(t, s, 0, eachCommand("t/", 3000))
		settleEvictions(t, s)
		cacheUnder(t, s, "t/other/", 15)
		cacheUnder(t, s, "u/", 5)
		require.Equal(t, []int{want, 10}, countsUnder(t, s, "t/big/", "t/other/"), "level %d", level)
		requireSound(t, s, false)
	}
}

func TestTheWorkOfTheShareDoesNotGrowWithTheOverrides(t *testing.T) {
	workWith := func(overrides int) []uint64 {
		s := storeWithQuotaAt(t, levels.LRU, 4<<20)
		fine(t, s, 0, eachCommand("t/", 2<<20))
		for i := range overrides {
			tenant := fmt.Sprintf("t/%04d/", i)
			fine(t, s, 0, quotaCommand(tenant, 1000))
			cacheUnder(t, s, tenant, 1)
		}
		fine(t, s, 0, opCommand(marked(sizedPut("t/a/1", 600_000))))
		fine(t, s, 0, opCommand(marked(sizedPut("t/b/1", 600_000))))
		write := s.Work()
		require.Equal(t, []int{overrides, 0}, countsUnder(t, s, "t/0", "t/a/"))
		fine(t, s, 0, quotaCommand("t/b/", 1<<20))
		return []uint64{write, s.Work()}
	}
	require.Equal(t, workWith(1), workWith(1000))
}

// At level 13, the size of a key excludes its index entries, although the store's quota counts them. The victim is
// thus neither the oldest key nor the one that costs the most.
func TestIndexEntriesDoNotChangeTheVictim(t *testing.T) {
	for level, want := range map[uint64][]string{levels.LRU - 1: {"a/1", "other"}, levels.LRU: {"a/2", "other"}} {
		s := storeAt(t, level)
		fine(t, s, 0, indexOfLists("a/"), countingIndexes(quotaCommand("a/", 1<<20), false),
			opCommand(marked(putOp("a/1", `{"n":[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20]}`))))
		full := s.Stats().Bytes
		require.Greater(t, full, uint64(600))
		fine(t, s, 0, opCommand(marked(sizedPut("a/2", 600))))
		apply(t, s, settingsEntry(&trivetpb.Settings{Level: level, QuotaBytes: full + 600}))
		fine(t, s, 0, opCommand(sizedPut("other", 200)))
		require.Equal(t, want, sorted(liveItems(s)), "level %d", level)
	}
}

func TestATenantsReadsCountAsMuchAsAnyones(t *testing.T) {
	const capacity = 16
	for name, quotas := range map[string][]*trivetpb.Command{
		"default":         {eachCommand("t/", 200*capacity)},
		"override":        {eachCommand("t/", 1<<20), quotaCommand("t/7/", 200*capacity)},
		"around a prefix": {eachCommand("t/", 200*capacity), quotaCommand("t/7/k", 1<<20)},
	} {
		s := storeAt(t, Level)
		fine(t, s, 0, quotas...)
		for tenant := range 60 {
			cacheUnder(t, s, fmt.Sprint("t/", tenant, "/k"), capacity)
		}
		reportReads(t, s)
		for i := range 5 * capacity {
			_, found, _ := s.Get([]byte("t/7/k000"))
			require.True(t, found, "%s: after %d writes", name, i)
			reportReads(t, s)
			cacheUnder(t, s, fmt.Sprint("t/7/k", i, "-"), 1)
		}
	}
}

func TestABusyTenantShortensNoOtherTenantsRounds(t *testing.T) {
	s := storeAt(t, Level)
	fine(t, s, 0, eachCommand("t/", 200_000), quotaCommand("t/tiny/", 400))
	cacheUnder(t, s, "t/large/", 1000)
	reportReads(t, s)
	for i := range 50 {
		cacheUnder(t, s, fmt.Sprint("t/tiny/", i, "-"), 1)
		s.Get([]byte("t/large/000"))
		reportReads(t, s)
	}
	require.EqualValues(t, 1, s.WorkStats().ReportedReads)
}

// BenchmarkPutIntoAFullCache writes new keys of three sizes, each of which evicts others.
func BenchmarkPutIntoAFullCache(b *testing.B) {
	const capacity = 100_000
	for _, level := range bothRules {
		b.Run(fmt.Sprint("level=", level), func(b *testing.B) {
			s, n := storeAt(b, level), 0
			fine(b, s, 0, quotaCommand("cache/", 1000*capacity))
			put := func() {
				n++
				do(b, s, marked(sizedPut(fmt.Sprintf("cache/%08x", uint32(n)*2654435761), [...]int{200, 800, 2000}[n%3])))
			}
			for range 2 * capacity {
				put()
			}
			reportReads(b, s)
			for b.Loop() {
				put()
			}
		})
	}
}

// BenchmarkGetFromAFullChild compares gets that also look up the round of their child with those that do not.
func BenchmarkGetFromAFullChild(b *testing.B) {
	const tenants, keysOfEach = 1000, 10
	for _, each := range []bool{false, true} {
		b.Run(fmt.Sprint("each=", each), func(b *testing.B) {
			s := storeAt(b, Level)
			fine(b, s, 0, quotaCommand("t/", 200*keysOfEach*tenants))
			if each {
				fine(b, s, 0, eachCommand("t/", 200*keysOfEach))
			}
			for tenant := range tenants {
				cacheUnder(b, s, fmt.Sprint("t/", tenant, "/"), keysOfEach)
			}
			var keys [][]byte
			for key := range liveItems(s) {
				keys = append(keys, []byte(key))
				s.Get([]byte(key))
				if report := s.NextReadReport(); report != nil {
					require.Nil(b, applyOne(b, s, report))
				}
			}
			for i := 0; b.Loop(); i++ {
				s.Get(keys[i%len(keys)])
			}
		})
	}
}
