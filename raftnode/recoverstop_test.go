package raftnode

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func putsPoison(e *trivetpb.Entry) bool {
	return slices.ContainsFunc(e.Commands, func(c *trivetpb.Command) bool { return string(c.GetOp().GetPut().GetKey()) == "poison" })
}

// poisonedDir returns a data directory with four puts, of which the third has the key "poison", and that entry's index.
func poisonedDir(t *testing.T, boltDB, snapshot bool) (string, uint64) {
	var poison atomic.Uint64
	dir := t.TempDir()
	n, err := openAlone(t, dir, func(c *Config) {
		if boltDB {
			c.LogStore = LogStoreBoltDB
		}
		c.onEntry = func(index uint64, e *trivetpb.Entry) {
			if putsPoison(e) {
				poison.Store(index)
			}
		}
	})
	require.NoError(t, err)
	defer closeNode(t, n)
	for _, key := range []string{"first", "second", "poison", "later"} {
		results, err := n.Propose(t.Context(), []*trivetpb.Command{put(key, "v")})
		require.NoError(t, err)
		require.Nil(t, results[0].Problem)
		if snapshot && key == "second" {
			require.NoError(t, n.snapshot())
		}
	}
	return dir, poison.Load()
}

func recoverAloneWith(dir string, o RecoverOptions) (Recovery, error) {
	return RecoverWith(dir, []Peer{{"n1", "127.0.0.1:7171"}}, o, func(Recovery) error { return nil })
}

// keysAfterStart starts a member, and returns its number of keys.
func keysAfterStart(t *testing.T, dir string) int {
	n, err := openAlone(t, dir, func(c *Config) { c.InitialCluster = nil })
	require.NoError(t, err)
	defer closeNode(t, n)
	awaitApplied(t, n)
	return int(n.store.Stats().Keys)
}

func TestAPanicInApplyNamesItsEntry(t *testing.T) {
	n, err := openAlone(t, t.TempDir(), nil)
	require.NoError(t, err)
	closeNode(t, n)
	n.cfg.onEntry = func(uint64, *trivetpb.Entry) { panic("a bug") }
	require.PanicsWithError(t, "panic while applying log entry 70 of term 3: a bug; if every member stops at this entry, see trivet recover --stop-before 70",
		func() { (&fsm{n: n}).apply(&raft.Log{Index: 70, Term: 3}) })
}

func TestRecoverDiscardsFromAPanickingEntryOnlyWithStopBefore(t *testing.T) {
	longtest.Skip(t)
	for _, c := range []struct{ boltDB, snapshot bool }{{false, false}, {false, true}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			dir, poison := poisonedDir(t, c.boltDB, c.snapshot)
			o := RecoverOptions{OnEntry: func(_ *store.Store, e *trivetpb.Entry) {
				if putsPoison(e) {
					panic("a bug")
				}
			}}
			named := fmt.Sprint("--stop-before ", poison)
			for stop, want := range map[uint64]string{0: named, poison + 1: named, 1: "cannot stop", poison + 100: "log ends at"} {
				o.StopBefore = stop
				_, err := recoverAloneWith(dir, o)
				require.ErrorContains(t, err, want)
			}
			o.StopBefore = poison
			state, _, err := ReadState(dir, o)
			require.NoError(t, err)
			require.EqualValues(t, 2, state.Stats().Keys)
			require.Equal(t, 4, keysAfterStart(t, dir), "nothing has changed so far")

			r, err := recoverAloneWith(dir, o)
			require.NoError(t, err)
			require.Equal(t, []uint64{poison - 1, poison}, []uint64{r.LastIndex, r.Discarded.FirstIndex})
			require.Equal(t, 2, r.Discarded.Counts["put"])
			require.Contains(t, r.Discarded.FirstEntry, `put "poison"`)
			r, err = recoverAloneWith(dir, o) // as after a crash
			require.NoError(t, err)
			require.Nil(t, r.Discarded)
			require.Equal(t, 2, keysAfterStart(t, dir))
		})
	}
}

func TestRecoverKeepsTheLogIfItsSnapshotWouldNotLoad(t *testing.T) {
	dir, _ := poisonedDir(t, false, false)
	o := RecoverOptions{OnEntry: func(s *store.Store, e *trivetpb.Entry) {
		if item, _, _ := s.Get([]byte("first")); putsPoison(e) {
			item.Value[0]++
		}
	}}
	_, err := recoverAloneWith(dir, o)
	require.ErrorIs(t, err, store.ErrSnapshotUnloadable)
	_, _, err = ReadState(dir, o)
	require.NoError(t, err, "the keys can still be exported")
	require.Equal(t, 4, keysAfterStart(t, dir))
}

func TestRecoverSpoolsAReplayedRestoreAndDropsThePreviousState(t *testing.T) {
	dir := t.TempDir()
	n, err := openAlone(t, dir, func(c *Config) { c.firstLevel = store.Level })
	require.NoError(t, err)
	write(t, n, 3)
	view, err := n.store.View(0)
	require.NoError(t, err)
	var file bytes.Buffer
	require.NoError(t, view.WriteSnapshot(&file))
	view.Close()
	for _, c := range []*trivetpb.Command{
		{Command: &trivetpb.Command_RestoreChunk{RestoreChunk: &trivetpb.RestoreChunk{Upload: 1, Data: file.Bytes()}}},
		{Command: &trivetpb.Command_RestoreCommit{RestoreCommit: &trivetpb.RestoreCommit{Upload: 1, Size: uint64(file.Len())}}},
	} {
		results, err := n.Propose(t.Context(), []*trivetpb.Command{c})
		require.NoError(t, err)
		require.Nil(t, results[0].Problem)
	}
	closeNode(t, n)

	var spooled uint64
	r, err := recoverAloneWith(dir, RecoverOptions{MemoryBytes: 64, OnEntry: func(s *store.Store, e *trivetpb.Entry) {
		if slices.ContainsFunc(e.Commands, func(c *trivetpb.Command) bool { return c.GetRestoreCommit() != nil }) {
			spooled = s.SpooledBytes()
			view, _ = s.View(0) // the current revision is always available
		}
	}})
	require.NoError(t, err)
	defer view.Close()
	require.EqualValues(t, 1, r.Keys)
	require.Positive(t, spooled)
	require.ErrorIs(t, view.WriteSnapshot(&file), store.ErrDropped)
}
