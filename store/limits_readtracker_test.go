package store

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/levels"
)

// reportReads does what a member does at each interval, and returns the reported keys.
func reportReads(t testing.TB, s *Store) (keys []string) {
	report := s.NextReadReport()
	if report != nil {
		fine(t, s, 0, report)
	}
	for _, key := range report.GetReadReport().GetKeys() {
		keys = append(keys, string(key))
	}
	return keys
}

func cacheKey(i int) string { return fmt.Sprintf("cache/%06d", i) }

// fillCache writes entries of 1,000 bytes, and then lets the Store decide what to track.
func fillCache(t testing.TB, s *Store, entries int) {
	for i := range entries {
		require.Nil(t, do(t, s, marked(sizedPut(cacheKey(i), 1000))).Problem)
	}
	do(t, s, putOp("ordinary", ""))
	require.Empty(t, reportReads(t, s))
}

func TestOnlyReadsOfSingleKeysCountAsUse(t *testing.T) {
	key := cacheKey(0)
	get := &trivetpb.Op{Op: &trivetpb.Op_Get{Get: &trivetpb.GetOp{Key: []byte(key)}}}
	list := func(end string) *trivetpb.Op {
		return &trivetpb.Op{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{Range: &trivetpb.KeyRange{Start: []byte(key), End: []byte(end)}, Limit: 10}}}
	}
	inView := func(op *trivetpb.Op) func(*Store) {
		return func(s *Store) { require.Nil(t, view(t, s, 0).DoInSteps(op, nil).Problem) }
	}
	for name, c := range map[string]struct {
		read   func(*Store)
		counts bool
	}{
		"get":             {func(s *Store) { s.Get([]byte(key)) }, true},
		"batch":           {func(s *Store) { s.Gets([][]byte{[]byte("missing"), []byte(key), []byte("ordinary")}, make([]Item, 3)) }, true},
		"transaction":     {inView(txnOp(get)), true},
		"range of a key":  {inView(txnOp(list(key + "\x00"))), true},
		"get in a write":  {func(s *Store) { do(t, s, txnOp(get, putOp("other", ""))) }, true},
		"touch":           {func(s *Store) { require.Nil(t, do(t, s, touchFor(key, 5000)).Problem) }, true},
		"listing":         {inView(list("cache0")), false},
		"export":          {func(s *Store) { liveItems(s) }, false},
		"backup":          {func(s *Store) { snapshotOf(t, s) }, false},
		"get of the past": {func(s *Store) { view(t, s, s.Revision()-1).Get([]byte(key)) }, false},
	} {
		s := storeAt(t, Level)
		fine(t, s, 0, quotaCommand("cache/", 200), opCommand(marked(ttlPut(key, "", 5000))))
		fillCache(t, s, 0)
		c.read(s)
		require.Equal(t, strings.Repeat(key, int(cast.Bit(c.counts))), strings.Join(reportReads(t, s), ","), name)
	}
}

func TestReadsAreReportedOnlyUnderALimitThatIsOverHalfFull(t *testing.T) {
	for name, c := range map[string]struct {
		level, quota  uint64
		prefixes      map[string]uint64
		ordinaryBytes int
		reports       bool
	}{
		"no limit":            {level: Level},
		"empty share":         {level: Level, quota: 81_000},
		"full share":          {level: Level, quota: 79_000, reports: true},
		"empty prefix":        {level: Level, quota: 40_000, prefixes: map[string]uint64{"cache/": 20_000, "ordinary": 10}},
		"full prefix":         {level: Level, prefixes: map[string]uint64{"cache/": 19_000}, reports: true},
		"full outer prefix":   {level: Level, prefixes: map[string]uint64{"c": 19_000, "cache/": 100_000}, reports: true},
		"full store":          {level: Level, quota: 100_000, prefixes: map[string]uint64{"cache/": 100_000}, ordinaryBytes: 50_000, reports: true},
		"full at a low level": {level: levels.Reads - 1, prefixes: map[string]uint64{"cache/": 10_000}},
	} {
		s := New()
		apply(t, s, settingsEntry(&trivetpb.Settings{Level: c.level, QuotaBytes: c.quota}))
		do(t, s, putOp("ordinary", ""), putOp("other", strings.Repeat("x", c.ordinaryBytes)))
		for prefix, bytes := range c.prefixes {
			fine(t, s, 0, quotaCommand(prefix, bytes))
		}
		fillCache(t, s, 10)
		s.Get([]byte(cacheKey(0)))
		require.Equal(t, c.reports, len(reportReads(t, s)) > 0, name)
	}
}

func TestACacheThatIsOnlyReadReportsEachKeyOnceInBoundedReports(t *testing.T) {
	const entries = 2*maxReportKeys + 1
	s := storeAt(t, Level)
	fine(t, s, 0, quotaCommand("cache/", 1000*entries))
	fillCache(t, s, entries)
	for _, want := range []int{maxReportKeys, maxReportKeys, 1, 0, 0} {
		for i := range entries {
			s.Get([]byte(cacheKey(i)))
		}
		require.Len(t, reportReads(t, s), want)
		do(t, s, putOp("ordinary", ""))
	}
}

func TestAReportOfLongKeysIsBounded(t *testing.T) {
	s, name := storeAt(t, Level), func(i int) string { return fmt.Sprintf("cache/%0*d", MaxKeyBytes-len("cache/"), i) }
	fine(t, s, 0, quotaCommand("cache/", 200_000))
	for i := range 40 {
		do(t, s, marked(putOp(name(i), "")))
	}
	fillCache(t, s, 0)
	for i := range 40 {
		s.Get([]byte(name(i)))
	}
	require.Len(t, reportReads(t, s), maxReportBytes/MaxKeyBytes)
}

func TestAFloodEvictsNoKeyThatIsRead(t *testing.T) {
	const capacity, busy = 200, 150
	s := storeAt(t, Level)
	fine(t, s, 0, quotaCommand("cache/", 1000*capacity))
	fillCache(t, s, capacity)
	for page := range 3 * capacity {
		for i := range busy {
			_, found, _ := s.Get([]byte(cacheKey(i)))
			require.True(t, found, "key %d after %d pages", i, page)
		}
		reportReads(t, s)
		do(t, s, marked(sizedPut(cacheKey(capacity+page), 1000)))
	}
	require.LessOrEqual(t, s.WorkStats().ReportedReads, uint64(3*2*roundsPerCache*busy+busy))
}

func TestAFewSmallKeysAreReportedNoMoreOftenThanThePagesAroundThem(t *testing.T) {
	const capacity, small = 200, "cache/throttle"
	s := storeAt(t, Level)
	fine(t, s, 0, quotaCommand("cache/", 1000*capacity), opCommand(marked(putOp(small, ""))))
	fillCache(t, s, capacity-1)
	for page := range capacity {
		_, found, _ := s.Get([]byte(small))
		require.True(t, found, "after %d pages", page)
		reportReads(t, s)
		do(t, s, marked(sizedPut(cacheKey(capacity+page), 1000)))
	}
	require.InDelta(t, 2*roundsPerCache, s.WorkStats().ReportedReads, 1)
}

// A search of the nil last reads would panic.
func TestOnlyAGetThatMayBeReportedSearchesTheLastReads(t *testing.T) {
	s := storeAt(t, Level)
	fine(t, s, 0, quotaCommand("cache/", 2000*maxReportKeys))
	fillCache(t, s, maxReportKeys+2)
	noSearch := func(key, why string) {
		require.NotPanics(t, func() { s.tracker.note(key, s.state.keys.table.Find(key).Newest(), nil) }, why)
	}
	key := cacheKey(0)
	s.Get([]byte(key))
	noSearch(key, "the key is in the next report")
	require.NotNil(t, s.NextReadReport())
	s.Get([]byte(key))
	require.Equal(t, []string{key}, reportReads(t, s), "the first report was lost")
	s.Get([]byte(key))
	noSearch(key, "the key was reported in this round")
	for i := range maxReportKeys {
		s.Get([]byte(cacheKey(1 + i)))
	}
	noSearch(cacheKey(1+maxReportKeys), "the next report is full")
}

// BenchmarkGetFromAFullCache reads keys with a skewed distribution, and writes those that are missing. Every 5,000
// gets, it applies the report that a member would propose. Only the gets count toward ns/get.
func BenchmarkGetFromAFullCache(b *testing.B) {
	const capacity, getsPerReport = 100_000, 5000
	for _, level := range []uint64{levels.Reads - 1, levels.Reads, levels.LRU} {
		b.Run(fmt.Sprint("level=", level), func(b *testing.B) {
			s := storeAt(b, level)
			fine(b, s, 0, quotaCommand("cache/", 1000*capacity))
			fillCache(b, s, capacity)
			var keys [2 * capacity][]byte
			for i, n := range rand.New(rand.NewPCG(1, 1)).Perm(len(keys)) {
				keys[i] = []byte(cacheKey(n))
			}
			zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.01, 1, uint64(len(keys)-1))
			var getting, reporting time.Duration
			var read, missing [][]byte
			for b.Loop() {
				for read, missing = read[:0], missing[:0]; len(read) < getsPerReport; {
					read = append(read, keys[zipf.Uint64()])
				}
				start := time.Now()
				for _, key := range read {
					if _, found, _ := s.Get(key); !found {
						missing = append(missing, key)
					}
				}
				getting += time.Since(start)
				start = time.Now()
				if report := s.NextReadReport(); report != nil {
					apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{report}})
				}
				reporting += time.Since(start)
				for _, key := range missing {
					do(b, s, marked(sizedPut(string(key), 1000)))
				}
			}
			gets := float64(b.N * getsPerReport)
			b.ReportMetric(float64(getting)/gets, "ns/get")
			b.ReportMetric(float64(reporting)/gets, "report-ns/get")
			b.ReportMetric(float64(s.WorkStats().ReportedReads)/gets, "reported/get")
		})
	}
}
