package backup

import (
	"bytes"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/logstream"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// stageOwnBackup uploads a snapshot of the cluster to the same cluster, and returns the command that commits
// the restore.
func (w *work) stageOwnBackup() *trivetpb.Command {
	file := w.c.snapshot(w.t)
	w.c.apply(w.t, &trivetpb.Command{Command: &trivetpb.Command_RestoreChunk{RestoreChunk: &trivetpb.RestoreChunk{Upload: 1, Data: file}}})
	return &trivetpb.Command{Command: &trivetpb.Command_RestoreCommit{RestoreCommit: &trivetpb.RestoreCommit{Upload: 1, Size: uint64(len(file))}}}
}

func TestTheMemoryLimitDoesNotChangeWhatIsRestored(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		time.Sleep(time.Second)
		w.write(2)
		w.c.apply(t, put("before", ""), w.stageOwnBackup(), put("after", ""))
		w.c.apply(t, w.stageOwnBackup())
		w.write(1)
		time.Sleep(20 * time.Second)
		for _, revision := range w.c.ends {
			var files [2]bytes.Buffer
			var results [2]Restored
			for i, memory := range []uint64{8, 1 << 40} {
				a, err := w.archive(), error(nil)
				a.memoryBytes, a.Spool = memory, w.cfg.Spool
				results[i], err = a.Restore(t.Context(), Moment{Revision: revision}, &files[i], nil)
				require.NoError(t, err)
			}
			require.Equal(t, results[0], results[1])
			require.Equal(t, files[0].Bytes(), files[1].Bytes())
			info, err := store.VerifySnapshot(&files[0])
			require.NoError(t, err)
			require.Equal(t, revision, info.Header.Revision)
			require.Equal(t, info.HeapBytes, results[0].HeapBytes)
		}
	})
}

func liveHeapBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // objects in a sync.Pool survive one collection
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestLogReplayKeepsOnlyOneCopyOfALargeStateInMemory(t *testing.T) {
	const stateBytes = 4 << 20
	run(t, func(t *testing.T, w *work) {
		time.Sleep(time.Second)
		for i := range 16 {
			w.c.apply(t, put(strconv.Itoa(i), strings.Repeat("v", stateBytes/16)))
		}
		commit := w.stageOwnBackup()
		w.write(1)
		time.Sleep(20 * time.Second)
		a := w.archive()
		a.memoryBytes = 2 * stateBytes
		listed, err := a.listSnapshots(t.Context())
		require.NoError(t, err)

		c := &cutter{to: Moment{Revision: w.c.state.Revision() - 1}}
		require.NoError(t, a.rebuild(t.Context(), c, listed, 1, nil))
		require.NotNil(t, c.passed, "the state was copied")
		_, err = a.finish(t.Context(), c, discardState)
		require.NoError(t, err)

		before, freed := liveHeapBytes(), 0
		c.load.Dropped = func(func() int) { freed = before - liveHeapBytes() }
		c.state.SetLoadOptions(c.load)
		e := logstream.Entry{Index: c.state.Index() + 1}
		e.Data, err = (&trivetpb.Entry{Commands: []*trivetpb.Command{commit}}).MarshalVT()
		require.NoError(t, err)
		c.to.Revision += 100
		_, err = c.apply(e)
		require.NoError(t, err)
		require.Greater(t, freed, stateBytes/2)
	})
}
