package store

import (
	"bytes"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// An estimate that is too low admits a restore that kills every member. One that is too high refuses a restore that fits.
func TestVerificationEstimatesTheHeapOfARestore(t *testing.T) {
	longtest.Skip(t)
	for _, k := range itemKinds() {
		for _, valueBytes := range []int{100, 4097} {
			n, s := 2_000_000/(valueBytes+800), k.newStore(t, Level)
			k.add(t, s, n, valueBytes)
			if k.queue != nil {
				k.attempt(t, s, n/10, nil)
			}
			fine(t, s, 0, under(opCommand(putOp("once", "")), "key", "request"))
			file := snapshotOf(t, s).Bytes()
			info, err := VerifySnapshot(bytes.NewReader(file))
			require.NoError(t, err)
			require.Equal(t, s.HeapBytes(), info.HeapBytes, k.name)

			runtime.GC() // pools outlive one collection
			before := liveHeapBytes()
			st, err := readBackup(bytes.NewReader(file), 0, Level, 0)
			require.NoError(t, err)
			ratio := (liveHeapBytes() - before) / float64(info.HeapBytes)
			assert.Less(t, ratio, 1.125, "%s of %d bytes", k.name, valueBytes)
			if k.indexes == nil { // the estimate for indexes includes memory for sorting, which is already freed
				assert.Greater(t, ratio, 0.725, "%s of %d bytes", k.name, valueBytes)
			}
			runtime.KeepAlive([]any{st, file, s, info})
		}
	}
}

// A second copy of the leases would take almost as much memory as the state.
func TestARestoreAllocatesNoMoreThanASnapshotInstall(t *testing.T) {
	k := itemKinds()[2]
	s := k.newStore(t, Level)
	k.add(t, s, 5000, 0)
	require.Equal(t, 5000, s.state.totals.ttls)
	file := snapshotOf(t, s).Bytes()
	allocations := func(load func() (*state, error)) float64 {
		return testing.AllocsPerRun(1, func() {
			_, err := load()
			require.NoError(t, err)
		})
	}
	install := allocations(func() (*state, error) { return readState(bytes.NewReader(file), Level, &LoadOptions{}) })
	restore := allocations(func() (*state, error) { return readBackup(bytes.NewReader(file), 0, Level, 0) })
	require.Less(t, restore, install+500)
}
