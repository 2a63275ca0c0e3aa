package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// exactly is the time of a cluster whose clocks all agree.
func exactly(unixMS uint64) WallTime { return WallTime{unixMS, unixMS} }

func realCommand(op *trivetpb.Op) *trivetpb.Command {
	c := opCommand(op)
	c.RealTime = true
	return c
}

func putFor(key string, ttlMS uint64) *trivetpb.Op {
	op := putOp(key, "1")
	op.GetPut().TtlMs = ttlMS
	return op
}

// atWall applies one entry at the given times, and returns its results.
func atWall(t testing.TB, s *Store, clockMS uint64, now WallTime, commands ...*trivetpb.Command) []*trivetpb.Result {
	return apply(t, s, &trivetpb.Entry{ClockMs: clockMS, UnixMs: now.MajorityMS, LatestUnixMs: now.LatestMS, Commands: commands})
}

// withRealTTLs returns a store with a settled and a provisional deadline.
func withRealTTLs(t *testing.T) *Store {
	s := storeAt(t, levels.RealTime)
	atWall(t, s, 0, exactly(1000), realCommand(putFor("settled", 5000)))
	atWall(t, s, 0, WallTime{}, realCommand(putFor("provisional", 5000)))
	return s
}

// addRealTTLs writes n keys with a TTL of a minute, in entries that are small enough to defer nothing.
func addRealTTLs(t testing.TB, s *Store, n int, now WallTime) {
	for keys := range slices.Chunk(rand.Perm(n), 1000) {
		var commands []*trivetpb.Command
		for _, i := range keys {
			commands = append(commands, realCommand(putFor(fmt.Sprint("session/", i), 60_000)))
		}
		atWall(t, s, 0, now, commands...)
	}
}

func TestAMassExpiryIsBoundedAndHidesEveryOverdueKey(t *testing.T) {
	s, later := storeAt(t, levels.RealTime), exactly(100_000)
	addRealTTLs(t, s, 5000, exactly(1000))
	item, _, _ := s.Get([]byte("session/998"))
	results := atWall(t, s, 0, later, opCommand(putOp("other", "")), opCommand(touchOp("session/999")), keepAlive(item.Lease))
	require.Nil(t, results[0].Problem)
	require.Equal(t, trivetpb.Code_KEY_NOT_FOUND, results[1].Problem.GetCode())
	require.Equal(t, trivetpb.Code_LEASE_NOT_FOUND, results[2].Problem.GetCode())
	require.Less(t, s.Work(), uint64(2*datedShare))
	require.Greater(t, s.Stats().Keys, uint64(4000))
	require.Empty(t, s.Overdue(later, rangeOp("a", "s")))
	require.NotEmpty(t, s.Overdue(later, rangeOp("session/9", "session0")))
	for s.MayBeOverdue(later) {
		atWall(t, s, 0, later, expire())
		require.Less(t, s.Work(), uint64(EntryWork))
	}
	require.EqualValues(t, 1, s.Stats().Keys)
}

func TestProvisionalDeadlinesAreSettledInBoundedSteps(t *testing.T) {
	s := storeAt(t, levels.RealTime)
	addRealTTLs(t, s, 5000, WallTime{})
	require.False(t, s.MayBeOverdue(WallTime{}))
	for s.HasProvisional() {
		atWall(t, s, 10_000, exactly(1_000_000), expire())
		require.Less(t, s.Work(), uint64(EntryWork))
	}
	require.False(t, s.MayBeOverdue(exactly(1_050_000)))
	require.Len(t, slices.Collect(s.state.leases.real.keys.Due("", "", 1_050_001)), 5000)
}

func TestATouchRestartsTheDeadlineOfEveryKeyOfATTL(t *testing.T) {
	s := storeAt(t, levels.RealTime)
	atWall(t, s, 0, exactly(1000), realCommand(putFor("a", 5000)))
	item, _, _ := s.Get([]byte("a"))
	atWall(t, s, 0, exactly(2000), opCommand(leasePut("b", "", item.Lease)), opCommand(touchOp("a")))
	require.Empty(t, s.Overdue(exactly(6999), rangeOp("", "")))
	require.Equal(t, []string{"a", "b"}, restored(t, s).Overdue(exactly(7000), rangeOp("", "")))
	info, err := VerifySnapshot(snapshotOf(t, s))
	require.NoError(t, err)
	keys, _ := info.Overdue(7000)
	require.EqualValues(t, 2, keys)
	require.Equal(t, s.HeapBytes(), info.HeapBytes)
}

func TestAnOverdueKeyGivesUpItsUniqueValue(t *testing.T) {
	s := storeAt(t, levels.RealTime)
	fine(t, s, 0, createIndex(indexSpec("id", "user/", true, "/id")))
	addRealTTLs(t, s, 5000, exactly(1000))
	atWall(t, s, 0, exactly(2000), realCommand(ttlPut("user/a", `{"id":"1"}`, 60_000)))
	put := opCommand(putOp("user/b", `{"id":"1"}`))
	results := atWall(t, s, 0, exactly(100_000), put, put)
	require.True(t, results[0].Problem.IsDeferral())
	require.Nil(t, results[1].Problem)
}

func TestACheckDoesNotCountAnOverdueKeyDuringABacklog(t *testing.T) {
	s := storeAt(t, levels.RealTime)
	addRealTTLs(t, s, 5000, exactly(1000))
	atWall(t, s, 0, exactly(2000), realCommand(putFor("user/a", 60_000)))
	v, err := s.View(0)
	require.NoError(t, err)
	defer v.Close()
	check, _ := v.Observe(PrefixRange([]byte("user/")), nil)
	holds := func(unixMS uint64) bool {
		result := atWall(t, s, 0, exactly(unixMS), opCommand(ifOp(check)))[0]
		require.Nil(t, result.Problem)
		return result.GetTxn().GetSucceeded()
	}
	require.True(t, holds(61_999))
	require.False(t, holds(62_000))
	require.True(t, s.MayBeOverdue(exactly(61_000)), "the backlog remains")
}

func TestTheTTLsOfQueuesAndPoolsOnlyPause(t *testing.T) {
	s := storeAt(t, levels.RealTime)
	for _, op := range []*trivetpb.Op{
		enqueueOp("q", "", 5000), enqueueOp("q", "", 0), receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q"), VisibilityMs: 5000}),
		putFor("queues/loaded/dead/1", 5000), putFor("pools/p/followers/f", 5000),
	} {
		require.Nil(t, atWall(t, s, 0, exactly(1000), realCommand(op))[0].Problem, "%v", op)
	}
	require.EqualValues(t, 4, s.Stats().Leases)
	require.False(t, s.MayBeOverdue(exactly(MaxUnixMS)))
}

func TestBelowTheLevelTTLsOnlyPause(t *testing.T) {
	s, add, both := storeAt(t, levels.RealTime-1), addOp("n", 1), putFor("both", 5000)
	add.GetAdd().TtlMs, both.GetPut().ExpiresAtMs = 5000, 9000
	refused := addOp("n", 1)
	refused.GetAdd().TtlMs, refused.GetAdd().Max = 5000, new(int64(0))
	results := atWall(t, s, 0, exactly(1000), realCommand(putFor("k", 5000)), opCommand(putOp("n", "0")), realCommand(add), opCommand(both), realCommand(refused))
	require.Equal(t, trivetpb.Code_BAD_REQUEST, results[3].Problem.GetCode())
	require.EqualValues(t, 1, s.Stats().Leases)

	apply(t, s, levelEntry(levels.RealTime))
	require.Nil(t, atWall(t, s, 0, exactly(2000), realCommand(touchFor("k", 9000)))[0].Problem)
	require.False(t, s.MayBeOverdue(exactly(MaxUnixMS)), "a TTL keeps its kind")
}

// BenchmarkTTLs compares level 13 with level 12, in a store of 100,000 keys with a TTL and as many without.
func BenchmarkTTLs(b *testing.B) {
	const keys, perEntry = 100_000, 64
	for _, kind := range []struct {
		name string
		op   func(i int) *trivetpb.Op
	}{
		{"put", func(i int) *trivetpb.Op { return putOp(fmt.Sprint("plain/", i), "1") }},
		{"put with ttl", func(i int) *trivetpb.Op { return putFor(fmt.Sprint("session/", i), 60_000) }},
		{"touch", func(i int) *trivetpb.Op { return touchOp(fmt.Sprint("session/", i)) }},
	} {
		for _, level := range []uint64{levels.RealTime - 1, levels.RealTime} {
			b.Run(fmt.Sprintf("%s/level=%d", kind.name, level), func(b *testing.B) {
				s, entries := storeAt(b, level), make([]*trivetpb.Entry, keys/perEntry)
				addRealTTLs(b, s, keys, exactly(1000))
				for i := range entries {
					entries[i] = &trivetpb.Entry{UnixMs: 1000, LatestUnixMs: 1000}
					for range perEntry {
						entries[i].Commands = append(entries[i].Commands, realCommand(kind.op(rand.IntN(keys))))
					}
					apply(b, s, entries[i])
				}
				for i := 0; b.Loop(); i++ {
					entry := entries[i%len(entries)]
					entry.LatestUnixMs = uint64(1000 + i) // so that every deadline moves
					if _, err := s.Apply(s.Index()+1, entry); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*perEntry), "ns/write")
			})
		}
	}
}
