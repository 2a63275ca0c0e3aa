package wal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"
)

// The newest segment must exist once it has held an entry. Before that, a crash may have prevented its
// creation.
func TestWALDetectsALostNewestSegment(t *testing.T) {
	with := func(t *testing.T, dir string, use func(*Log)) {
		l, err := Open(dir, hclog.NewNullLogger())
		require.NoError(t, err)
		use(l)
		require.NoError(t, l.Close())
	}
	for how, begin := range map[string]func(t *testing.T, dir string){
		"in a file that is made": func(t *testing.T, dir string) {
			require.NoError(t, os.Remove(tailSegmentIn(t, dir)))
			with(t, dir, func(l *Log) { require.NoError(t, l.StoreLog(walEntry(2))) })
		},
		"in a file that was there": func(t *testing.T, dir string) {
			with(t, dir, func(l *Log) { require.NoError(t, l.StoreLog(walEntry(2))) })
		},
		"by an earlier version": func(t *testing.T, dir string) {
			with(t, dir, func(l *Log) {
				require.NoError(t, l.StoreLog(walEntry(2)))
				require.NoError(t, l.Set(keyBegunSegment, nil))
			})
			with(t, dir, func(*Log) {})
		},
	} {
		for says, corrupt := range map[string]func(path string) error{
			"is missing": os.Remove,
			"is empty":   func(path string) error { return os.Truncate(path, 0) },
		} {
			t.Run(how+", "+says, func(t *testing.T) {
				dir := t.TempDir()
				with(t, dir, func(l *Log) {
					require.NoError(t, l.StoreLog(walEntry(1)))
					require.NoError(t, l.StoreLog(walEntry(2)))
					require.NoError(t, l.DeleteRange(2, 2)) // this begins a segment, which stays empty
				})
				begin(t, dir)
				path := tailSegmentIn(t, dir)
				require.NoError(t, corrupt(path))
				_, err := Open(dir, hclog.NewNullLogger())
				require.ErrorContains(t, err, path+" "+says)

				for _, accepts := range []bool{false, true} {
					_, err = Open(dir, hclog.NewNullLogger())
					require.ErrorContains(t, err, path)
					l, err := OpenToRecover(dir, hclog.NewNullLogger())
					require.NoError(t, err)
					require.ErrorContains(t, l.Lost(), path)
					if accepts {
						require.NoError(t, l.AcceptLoss())
					}
					require.NoError(t, l.Close())
				}
				with(t, dir, func(l *Log) { require.NoError(t, l.StoreLog(walEntry(2))) })
			})
		}
	}
}

// A process is killed before it has synced a segment's first batch, and the power fails while the next start syncs it. The batch
// was never acknowledged, so the start after that must not miss it.
func TestWALOpensAfterPowerLossDiscardsASegmentsUnsyncedFirstBatch(t *testing.T) {
	dir := t.TempDir()
	disk := &powerFiles{VFS: fs.New(), files: map[string]*powerFile{}}
	files := segmentFiles{VFS: disk, syncData: disk.syncData}
	l := openWALFiles(t, dir, files, smallSegment)
	require.ErrorIs(t, l.StoreLog(&raft.Log{Index: 1, Term: 1, Data: bytes.Repeat([]byte("entry"), 400)}), errPower)
	require.NoError(t, l.Close())
	_, err := openOver(dir, hclog.NewNullLogger(), &metadb.BoltMetaDB{}, files, smallSegment, &begunSegment{})
	require.ErrorIs(t, err, errPower)
	disk.lose(t, rand.New(rand.NewPCG(1, 1)))
	disk.left = 1 << 30
	require.NoError(t, openWALFiles(t, dir, files, smallSegment).Close())
}

// unnotingMeta fails to write the begunSegment record.
type unnotingMeta struct{ types.MetaStore }

var errNotNoted = errors.New("not noted")

func (m unnotingMeta) SetStable(key, value []byte) error {
	if bytes.Equal(key, keyBegunSegment) {
		return errNotNoted
	}
	return m.MetaStore.SetStable(key, value)
}

func TestWALFailsABatchIfItsSegmentCannotBeRecordedInTheMetaDB(t *testing.T) {
	l, err := openOver(t.TempDir(), hclog.NewNullLogger(), unnotingMeta{&metadb.BoltMetaDB{}}, fs.New(), smallSegment, &begunSegment{})
	require.NoError(t, err)
	defer l.Close()
	require.ErrorIs(t, l.StoreLog(walEntry(1)), errNotNoted)
}
