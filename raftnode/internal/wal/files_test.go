package wal

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"
)

// openWALFiles opens a log on the given file system.
func openWALFiles(t testing.TB, dir string, files types.VFS, segmentBytes int) *Log {
	t.Helper()
	l, err := openOver(dir, hclog.NewNullLogger(), &metadb.BoltMetaDB{}, files, segmentBytes, &begunSegment{})
	require.NoError(t, err)
	return l
}

// writtenFiles records how far each file was written.
type writtenFiles struct {
	types.VFS
	ahead, extends int // writes within what was written before, and beyond it
}

type writtenFile struct {
	segmentFile
	files *writtenFiles
	end   int64
}

func (v *writtenFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := v.VFS.Create(dir, name, size)
	if err != nil {
		return nil, err
	}
	return &writtenFile{segmentFile: f.(segmentFile), files: v}, nil
}

func (f *writtenFile) WriteAt(b []byte, at int64) (int, error) {
	if end := at + int64(len(b)); end > f.end {
		f.end = end
		f.files.extends++
	} else {
		f.files.ahead++
	}
	return f.segmentFile.WriteAt(b, at)
}

// Most batches overwrite zeros, and the zeros never extend a file.
func TestWALZeroFillsAheadOfItsBatchesWithoutGrowingTheSegment(t *testing.T) {
	const segmentBytes, batches = 8*zeroStep - 1000, 150
	dir := t.TempDir()
	written := &writtenFiles{VFS: fs.New()}
	l := openWALFiles(t, dir, segmentFiles{VFS: written, syncData: fdatasync}, segmentBytes)
	for i := range uint64(batches) {
		require.NoError(t, l.StoreLog(walEntry(i+1))) // 8 KiB
	}
	// The batch that reaches the end, and its zeros.
	require.LessOrEqual(t, written.extends, 2*(batches*(8<<10)/zeroStep+1))
	require.GreaterOrEqual(t, written.ahead, batches-batches*(8<<10)/zeroStep-1)
	require.NoError(t, l.Close())
	info, err := os.Stat(tailSegmentIn(t, dir))
	require.NoError(t, err)
	require.EqualValues(t, segmentBytes, info.Size())
	b, err := os.ReadFile(tailSegmentIn(t, dir))
	require.NoError(t, err)
	end := segmentEnd(t, tailSegmentIn(t, dir), 1, batches)
	require.Equal(t, make([]byte, len(b)-int(end)), b[end:])
}

// A long batch is not followed by zeros.
func TestWALDoesNotZeroFillAfterALargeBatch(t *testing.T) {
	written := &writtenFiles{VFS: fs.New()}
	f, err := segmentFiles{VFS: written, syncData: fdatasync}.Create(t.TempDir(), "segment", 8*zeroStep)
	require.NoError(t, err)
	defer f.Close()
	long := bytes.Repeat([]byte{1}, zeroBatch+1)
	at := int64(0)
	for i := range 5 {
		_, err = f.WriteAt(long, at)
		require.NoError(t, err)
		require.Equal(t, i+1, written.extends, "a write for each")
		at += int64(len(long))
	}
	_, err = f.WriteAt(long[1:], at)
	require.NoError(t, err)
	require.Equal(t, 7, written.extends, "a short one, and its zeros")
	_, err = f.WriteAt(long, at+zeroBatch)
	require.NoError(t, err)
	require.Equal(t, 1, written.ahead, "over them")
}

// BenchmarkSegmentFiles stores each batch in three logs in turn: with raft-wal's files, with segmentFiles, and
// with direct I/O if it is supported.
func BenchmarkSegmentFiles(b *testing.B) {
	for _, size := range []int{400, 20 << 10, 80 << 10} {
		b.Run(fmt.Sprintf("batch=%d", size), func(b *testing.B) {
			dir := b.TempDir()
			names := []string{"raft-wal", "ours", "direct"}
			direct, err := newDirectIO(dir)
			if err != nil {
				names = names[:2]
			} else {
				defer direct.Close()
			}
			logs := make([]*Log, len(names))
			ours := segmentFiles{VFS: fs.New(), syncData: fdatasync}
			for i, files := range []types.VFS{fs.New(), ours, segmentFiles{VFS: ours.VFS, syncData: ours.syncData, direct: direct}}[:len(names)] {
				require.NoError(b, os.Mkdir(filepath.Join(dir, fmt.Sprint(i)), 0o700))
				logs[i] = openWALFiles(b, filepath.Join(dir, fmt.Sprint(i)), files, wal.DefaultSegmentSize)
				defer logs[i].Close()
			}
			data := make([]byte, size)
			for i := range data {
				data[i] = byte(i%251 + 1)
			}
			took := make([][]time.Duration, len(names))
			b.ResetTimer()
			for i := range b.N {
				for k := range names {
					of := (i + k) % len(names)
					start := time.Now()
					require.NoError(b, logs[of].StoreLog(&raft.Log{Index: uint64(i + 1), Term: 1, Data: data}))
					took[of] = append(took[of], time.Since(start))
				}
			}
			for of, name := range names {
				slices.Sort(took[of])
				for _, p := range []int{25, 50, 99} {
					b.ReportMetric(float64(took[of][b.N*p/100].Microseconds()), fmt.Sprintf("%s-p%d-µs", name, p))
				}
			}
		})
	}
}

// segmentEnd is where the batch of entry last ends in a segment file.
func segmentEnd(t *testing.T, path string, base, last uint64) int64 {
	t.Helper()
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	b, err := readBatches(f, last-base+1, nil)
	require.NoError(t, err)
	return b.end
}
