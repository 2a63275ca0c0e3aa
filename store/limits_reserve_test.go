package store

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// itemKind makes items of one kind. An item may take several operations.
type itemKind struct {
	name    string
	indexes []*trivetpb.IndexSpec
	ops     func(i int, value string) []*trivetpb.Op
	// each is a prefix with a quota for each child, which only levels.ChildQuotas and later get.
	each string
	// queue is set for jobs that can be received at once.
	queue func(i int) string
}

func itemKinds() []itemKind {
	const hourMS, future = 3_600_000, 4_000_000_000_000
	key := func(i int) string { return fmt.Sprintf("k/%07d", i) }
	keys := func(name string, op func(key, value string) *trivetpb.Op) itemKind {
		return itemKind{name: name, ops: func(i int, value string) []*trivetpb.Op { return []*trivetpb.Op{op(key(i), value)} }}
	}
	jobs := func(name string, queue func(int) string, change func(op *trivetpb.EnqueueOp, i int)) itemKind {
		return itemKind{name: name, queue: queue, ops: func(i int, value string) []*trivetpb.Op {
			op := enqueueOp("q", value, 0)
			change(op.GetEnqueue(), i)
			return []*trivetpb.Op{op}
		}}
	}
	document := func(i int, value string) string {
		return fmt.Sprintf(`{"id":"%d","tags":["a","b%d","c%d"],"text":%q}`, i*7919, i%7, i, value)
	}
	documents := func(name string, indexes ...*trivetpb.IndexSpec) itemKind {
		return itemKind{name: name, indexes: indexes, ops: func(i int, value string) []*trivetpb.Op {
			return []*trivetpb.Op{putOp(key(i), document(i, value)), patchOp(key(i), `{"paid":true}`)}
		}}
	}
	tags := indexSpec("tags", "k/", false, "/tags")
	tags.Fields[0].Each = true
	one, own := func(int) string { return "q" }, func(i int) string { return fmt.Sprint("q", i) }
	return []itemKind{
		keys("keys", putOp),
		keys("long keys", func(key, value string) *trivetpb.Op { return putOp(key+value[:min(len(value), 3500)], "") }),
		keys("keys with a TTL", func(key, value string) *trivetpb.Op { return ttlPut(key, value, hourMS) }),
		keys("keys with a real-time TTL", func(key, value string) *trivetpb.Op {
			op := ttlPut(key, value, hourMS)
			op.GetPut().ExpiresAtMs = future
			return op
		}),
		keys("keys with expires_at", func(key, value string) *trivetpb.Op { return datedPut(key, value, future) }),
		keys("keys of one lease", func(key, value string) *trivetpb.Op { return leasePut(key, value, sharedLease) }),
		{name: "a child per key", each: "k/", ops: func(i int, value string) []*trivetpb.Op {
			return []*trivetpb.Op{putOp(key(i)+value[:min(len(value), 3500)]+"/", value[min(len(value), 3500):])}
		}},
		documents("patched documents"),
		documents("indexed documents", indexSpec("id", "k/", true, "/id"), tags),
		jobs("jobs", one, func(*trivetpb.EnqueueOp, int) {}),
		jobs("delayed jobs", nil, func(op *trivetpb.EnqueueOp, _ int) { op.DelayMs = hourMS }),
		jobs("jobs with run_at", nil, func(op *trivetpb.EnqueueOp, _ int) { op.RunAtMs = future }),
		jobs("jobs of one group", one, func(op *trivetpb.EnqueueOp, _ int) { op.Group = []byte("g") }),
		jobs("a group per job", one, func(op *trivetpb.EnqueueOp, i int) { op.Group = []byte(key(i)) }),
		jobs("unique jobs", one, func(op *trivetpb.EnqueueOp, i int) { op.Unique = []byte(key(i)) }),
		jobs("a queue per job", own, func(op *trivetpb.EnqueueOp, i int) { op.Queue = []byte(own(i)) }),
		jobs("a queue per grouped job", own, func(op *trivetpb.EnqueueOp, i int) { op.Queue, op.Group = []byte(own(i)), []byte("g") }),
	}
}

const sharedLease = 7

func (k itemKind) newStore(t *testing.T, level uint64) *Store {
	s := New()
	apply(t, s, settingsEntry(&trivetpb.Settings{Level: level, HistoryRevisions: 1}))
	lease := grant(3_600_000)
	lease.GetLeaseGrant().Id = sharedLease
	fine(t, s, 0, lease)
	if k.each != "" && level >= levels.ChildQuotas {
		fine(t, s, 0, eachCommand(k.each, 1<<20))
	}
	for _, spec := range k.indexes {
		fine(t, s, 0, createIndex(spec))
	}
	return s
}

// add adds up to n items, and returns how many the quota accepted.
func (k itemKind) add(t *testing.T, s *Store, n, valueBytes int) int {
	value := strings.Repeat("v", valueBytes)
	for i := range n {
		for _, op := range k.ops(i, value) {
			if p := atUnix(t, s, 1, op).Problem; p != nil {
				require.Equal(t, trivetpb.Code_QUOTA_EXCEEDED, p.Code, p.Detail)
				return i
			}
		}
	}
	return n
}

// attempt receives each ready job of the first n items once, and then ends all attempts with end, unless that is nil.
func (k itemKind) attempt(t *testing.T, s *Store, n int, end func(*trivetpb.JobOp)) {
	var ends []*trivetpb.Op
	for i := range n {
		result := atUnix(t, s, 1, receiveOp(&trivetpb.ReceiveOp{Queue: []byte(k.queue(i))}))
		require.Nil(t, result.Problem)
		for _, j := range result.GetReceive().Jobs {
			ends = append(ends, jobOp(trivetpb.JobOp_NACK, k.queue(i), string(j.Id), string(j.Receipt)))
		}
	}
	require.NotEmpty(t, ends)
	for _, op := range ends {
		if end != nil {
			end(op.GetJob())
			require.Nil(t, atUnix(t, s, 1, op).Problem)
		}
	}
}

func liveHeapBytes() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// The heap of jobs is compared with their charge at the enqueue, because attempts are never refused.
func TestHeapUsageStaysWithinTheQuotaAccounting(t *testing.T) {
	longtest.Skip(t)
	const bound = 1.15
	for _, k := range itemKinds() {
		// The sizes are just beyond a record, a size class and a page.
		for _, valueBytes := range []int{0, 465, 4097, 32769} {
			fates := map[string]func(*trivetpb.JobOp){"stored": nil}
			if k.queue != nil && valueBytes == 0 {
				fates["in flight"] = nil
				fates["failed"] = func(*trivetpb.JobOp) {}
				fates["waiting for a retry"] = func(op *trivetpb.JobOp) { op.DelayMs = 60_000 }
				fates["dead"] = func(op *trivetpb.JobOp) { op.Dead = true }
			}
			for fate, end := range fates {
				n, s := 1_000_000/(valueBytes+400), k.newStore(t, Level)
				empty := liveHeapBytes()
				k.add(t, s, n, valueBytes)
				charge := float64(s.Stats().Bytes + s.Stats().ReservedBytes)
				if fate != "stored" {
					k.attempt(t, s, n, end)
				}
				ratio, report := (liveHeapBytes()-empty)/charge, t.Logf
				if ratio > bound {
					report = t.Errorf
				}
				report("%.2f bytes of heap per charged byte: %s of %d bytes, %s", ratio, k.name, valueBytes, fate)
				runtime.KeepAlive(s)
			}
		}
	}
}

func TestReservedBytesDependOnlyOnTheState(t *testing.T) {
	for _, k := range itemKinds() {
		fill := func(level uint64) *Store {
			s := k.newStore(t, level)
			k.add(t, s, 20, 1025)
			if k.queue != nil {
				k.attempt(t, s, 10, func(op *trivetpb.JobOp) { op.DelayMs = 60_000 })
			}
			return s
		}
		s := fill(Level)
		want := s.Stats().ReservedBytes
		require.NotZero(t, want, k.name)
		require.NotNil(t, atUnix(t, s, 1, txnOp(append(k.ops(99, "undone")[:1], touchOp("missing"))...)).Problem)
		require.Equal(t, want, restored(t, s).Stats().ReservedBytes, "%s, after an undo and in a snapshot", k.name)

		sources := []*Store{s}
		if k.name != "unique jobs" && k.name != "keys with a real-time TTL" && k.each == "" { // level 8 has none of them
			sources = append(sources, fill(levels.Reserve-1))
		}
		for _, source := range sources {
			target := storeAt(t, Level)
			fine(t, target, 0, uploadAll(9, snapshotOf(t, source).Bytes(), 1<<20)...)
			require.Equal(t, want, target.Stats().ReservedBytes, "%s, in a backup of level %d", k.name, source.Level())
			apply(t, source, levelEntry(Level))
			require.Equal(t, want, source.Stats().ReservedBytes, "%s, after an upgrade", k.name)
		}
		require.Nil(t, atUnix(t, s, 1, deleteRangeOp("a", "z")).Problem)
		require.Zero(t, s.Stats().ReservedBytes, k.name)
	}
}

// smallMemory has an automatic quota of 68 MiB below levels.Reserve, and of 72 MiB from then on. ballastBytes
// stands for plain keys, which would take long to write.
const smallMemory, ballastBytes = 400 << 20, 66 << 20

func setAutomaticQuota(t *testing.T, s *Store, level uint64) {
	quota := Stats{Settings: Settings{Level: level}}.CapacityOf(smallMemory, 0)
	c := Capacity{QuotaBytes: quota, MemoryBytes: smallMemory, Automatic: true, LimitedBy: "the memory of the voters"}
	apply(t, s, settingsEntry(&trivetpb.Settings{Level: level, HistoryRevisions: 1, Capacity: c.Proto()}))
	s.state.totals.bytes += ballastBytes
}

func TestMemoryReserveRejectsNothingThatFitBeforeUpgrade(t *testing.T) {
	longtest.Skip(t)
	for _, k := range itemKinds() {
		if k.name == "unique jobs" || k.name == "keys with a real-time TTL" || k.name == "long keys" { // two need a newer level, and long keys have no large values
			continue
		}
		accepted := func(level uint64, automatic bool) (int, *Store) {
			s := k.newStore(t, level)
			if automatic {
				setAutomaticQuota(t, s, level)
			} else {
				c := Capacity{MemoryBytes: smallMemory}
				apply(t, s, settingsEntry(&trivetpb.Settings{QuotaBytes: 73 << 20, HistoryRevisions: 1, Capacity: c.Proto()}))
				s.state.totals.bytes += ballastBytes
			}
			return k.add(t, s, 1<<20, 100_000), s
		}
		before, old := accepted(levels.Reserve-1, true)
		after, s := accepted(levels.Reserve, true)
		require.Greater(t, after, before*2, k.name)
		require.LessOrEqual(t, s.Stats().Bytes+s.Stats().ReservedBytes, uint64(72<<20), k.name)
		require.Equal(t, old.state.LockQuota(), s.state.LockQuota())

		before, _ = accepted(levels.Reserve-1, false)
		after, _ = accepted(levels.Reserve, false)
		require.Equal(t, before, after, "%s, with a fixed quota", k.name)
	}
}

// Tiny queues reserve more memory than they count as live data.
func TestManyTinyQueuesCanFillTheAutomaticQuotaAndStillBeDrained(t *testing.T) {
	kinds := itemKinds()
	k := kinds[len(kinds)-1]
	s := k.newStore(t, levels.Reserve)
	setAutomaticQuota(t, s, levels.Reserve)
	n := k.add(t, s, 1<<20, 0)
	full := s.Stats()
	require.Equal(t, sizing.BaseCapacity(smallMemory, 0), full.Quota())
	require.InDelta(t, full.Quota(), full.Bytes, 1000)
	require.Contains(t, do(t, s, putOp("k", strings.Repeat("v", 1000))).Problem.GetDetail(), "limited by the memory of the voters, of which jobs")
	k.attempt(t, s, n, func(op *trivetpb.JobOp) { op.Error = []byte("failed") })
	k.attempt(t, s, n, func(op *trivetpb.JobOp) { op.Action = trivetpb.JobOp_ACK })
	require.EqualValues(t, ballastBytes, s.Stats().Bytes)
}

func TestJobsAwaitingARetryDoNotReduceTheFreeAutomaticQuota(t *testing.T) {
	k := itemKind{queue: func(int) string { return "q" }, ops: func(_ int, value string) []*trivetpb.Op { return []*trivetpb.Op{enqueueOp("q", value, 0)} }}
	s := k.newStore(t, levels.Reserve)
	setAutomaticQuota(t, s, levels.Reserve)
	room := func() uint64 { return s.Stats().Quota() - (s.Stats().Bytes - s.Stats().RetryBytes) }
	n := k.add(t, s, 1<<20, 2000)
	before := room()
	k.attempt(t, s, n, func(op *trivetpb.JobOp) { op.DelayMs = 60_000 })
	require.EqualValues(t, n, s.state.totals.retries.delayed)
	require.Equal(t, before, room())
}
