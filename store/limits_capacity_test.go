package store

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

func TestCapacityLimitsDataAndHistory(t *testing.T) {
	s, value := New(), strings.Repeat("v", 1000)
	c := Capacity{QuotaBytes: 2000, HistoryBytes: 5000, MemoryBytes: 1, DiskBytes: 2, Automatic: true, LimitedBy: "the memory"}
	apply(t, s, settingsEntry(&trivetpb.Settings{Level: levels.Capacity, Capacity: c.Proto()}))
	apply(t, s, settingsEntry(&trivetpb.Settings{QuotaBytes: 1 << 30})) // the next term
	for range 20 {
		require.Nil(t, do(t, s, putOp("a", value)).Problem)
	}
	require.EqualValues(t, 4, s.Stats().HistoryRevisions)
	require.Contains(t, do(t, s, putOp("b", value)).Problem.GetDetail(), "its quota is 2000, limited by the memory")

	var file bytes.Buffer
	require.NoError(t, view(t, s, 0).WriteSnapshot(&file))
	restored := New()
	require.NoError(t, restored.Restore(&file))
	require.Equal(t, s.Stats(), restored.Stats())
	require.Equal(t, c, restored.Stats().Settings.Capacity)
}

type evictions int

func (e *evictions) Evict() { *e++ }

func TestOnlyViewsThatPinTooMuchHistoryAreEvicted(t *testing.T) {
	s := New()
	s.SetMemoryLimit(8 * 100_000)
	apply(t, s, settingsEntry(&trivetpb.Settings{HistoryRevisions: 1}))
	var slow, recent, finished evictions
	overwrite := func() {
		for range 60 {
			do(t, s, putOp("a", strings.Repeat("v", 1000)))
		}
	}
	closed := view(t, s, 0)
	s.Evictable(closed, &finished)
	s.Evictable(view(t, s, 0), &slow)
	overwrite()
	require.Zero(t, slow)
	closed.Close()
	s.Evictable(view(t, s, 0), &recent)
	overwrite()
	require.Equal(t, []evictions{1, 0, 0}, []evictions{slow, recent, finished})
}

func TestLeasesBeyondALoweredLeaseLimitSurviveASnapshot(t *testing.T) {
	longtest.Skip(t)
	s := New()
	grant := &trivetpb.Command{Command: &trivetpb.Command_LeaseGrant{LeaseGrant: &trivetpb.LeaseGrant{TtlMs: 60_000}}}
	apply(t, s, settingsEntry(&trivetpb.Settings{Level: levels.Capacity}))
	apply(t, s, &trivetpb.Entry{Commands: slices.Repeat([]*trivetpb.Command{grant}, ledger.MaxLeases/12)})
	apply(t, s, settingsEntry(&trivetpb.Settings{Capacity: &trivetpb.Capacity{MemoryBytes: 512 << 20, Automatic: true}}))
	refused(t, s, 0, trivetpb.Code_OVERLOADED, grant)
	require.EqualValues(t, ledger.MaxLeases/12, restored(t, s).Stats().Leases)
}

func fullCapacity(t *testing.T) *Store {
	s := New()
	apply(t, s, settingsEntry(&trivetpb.Settings{Level: levels.Capacity, Capacity: Capacity{QuotaBytes: 1, HistoryBytes: 2, MemoryBytes: 3, DiskBytes: 4, Automatic: true, DiskFull: true, LimitedBy: "a disk"}.Proto()}))
	return s
}
