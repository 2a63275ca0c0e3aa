package store

import (
	"testing"

	"trivet/internal/trivetpb"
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
	s := storeAt(t, LevelRealTime)
	atWall(t, s, 0, exactly(1000), realCommand(putFor("settled", 5000)))
	atWall(t, s, 0, WallTime{}, realCommand(putFor("provisional", 5000)))
	return s
}
