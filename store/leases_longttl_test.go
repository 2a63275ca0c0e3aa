package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// Below levels.Years, every command rejects a TTL over a day, with the same text as older releases. From then on,
// such TTLs are exact to the millisecond.
func TestTTLsLongerThanADayAreRefusedBelowLevelYears(t *testing.T) {
	const long = ledger.DayMS + 1
	pool := putPool("b", 1)
	pool.GetPoolPut().TtlMs = long
	for name, c := range map[string]*trivetpb.Command{
		"a lease":        grant(long),
		"a put":          opCommand(ttlPut("a", "", long)),
		"a put in a txn": opCommand(txnOp(getOp("a"), ttlPut("a", "", long))),
		"a lock":         acquire("lock", "", long, 0),
		"a pool":         pool,
	} {
		t.Run(name, func(t *testing.T) {
			s := New()
			apply(t, s, levelEntry(levels.Years-1))
			require.Nil(t, CheckCommand(c, Limits{}))
			p := refused(t, s, 0, trivetpb.Code_BAD_REQUEST, c)
			require.Contains(t, p.Detail, "the ttl is 86400001 ms, and may be 1000 to 86400000")
			apply(t, s, levelEntry(levels.Years))
			fine(t, s, 0, c)
		})
	}
}

// A TTL of ten years expires exactly on time, also across a snapshot restore.
func TestTenYearTTLExpiresExactlyOnTime(t *testing.T) {
	s := New()
	apply(t, s, levelEntry(levels.Years))
	fine(t, s, 5, opCommand(ttlPut("k", "v", MaxTTLMS)))
	const deadline = 5 + MaxTTLMS
	again := New()
	require.NoError(t, again.Restore(bytes.NewReader(snapshotOf(t, s).Bytes())))
	for _, s := range []*Store{s, again} {
		fine(t, s, deadline-1, expire())
		require.Len(t, contents(view(t, s, 0)), 1)
		fine(t, s, deadline, expire())
		require.Empty(t, contents(view(t, s, 0)))
	}
}
