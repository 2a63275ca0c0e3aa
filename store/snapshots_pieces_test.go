package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// series takes successive snapshots of a store, in pieces of about twenty keys.
type series struct {
	t      *testing.T
	s      *Store
	file   []byte
	layout *SnapshotLayout
}

func pieceKey(i int) string { return fmt.Sprintf("key%04d", i) }

// newSeries starts a series for a store that has every other key of 1,000.
func newSeries(t *testing.T, value string) *series {
	x := &series{t: t, s: New()}
	apply(t, x.s, settingsEntry(&trivetpb.Settings{HistoryMs: 1000, HistoryRevisions: 4}))
	for i := range 500 {
		do(t, x.s, putOp(pieceKey(2*i), value))
	}
	require.Zero(t, x.next())
	return x
}

// next requires that the next snapshot has the state, and returns which part of it was copied.
func (x *series) next() float64 {
	v, err := x.s.View(0)
	require.NoError(x.t, err)
	defer v.Close()
	var file bytes.Buffer
	x.layout, err = v.writePieces(&file, x.layout, bytes.NewReader(x.file), 500)
	require.NoError(x.t, err)
	x.file = file.Bytes()
	restored := New()
	require.NoError(x.t, restored.Restore(bytes.NewReader(x.file)))
	require.Equal(x.t, rawRecords(x.t, v), rawRecords(x.t, view(x.t, restored, 0)))
	return float64(x.layout.CopiedBytes) / float64(len(x.file))
}

// A snapshot is correct whatever changed since the last one, even if that change is already compacted.
func TestSnapshotCopiesOnlyUnchangedPiecesFromThePreviousSnapshot(t *testing.T) {
	x, r := newSeries(t, "v"), rand.New(rand.NewPCG(1, 2))
	require.Greater(t, x.next(), 0.9)
	const rounds = 200
	copied := 0.0
	for round := range rounds {
		for range r.IntN(8) {
			switch i := r.IntN(1010); r.IntN(40) {
			case 0:
				do(t, x.s, deleteRangeOp(pieceKey(i), pieceKey(i+50)))
			case 1, 2, 3, 4:
				do(t, x.s, deleteOp(pieceKey(i)))
			case 5, 6, 7, 8: // as many keys as before
				do(t, x.s, txnOp(deleteOp(pieceKey(i)), putOp(pieceKey(i+1), "v")))
			default:
				do(t, x.s, putOp(pieceKey(i), fmt.Sprint(round)))
			}
		}
		copied += x.next()
	}
	require.Greater(t, copied/rounds, 0.6)
}

func TestSnapshotCopiesNoPiecesThatAreCorruptOrFromAnotherState(t *testing.T) {
	x := newSeries(t, "v")
	whole := x.next()
	x.file[len(x.file)/2]++
	require.Less(t, x.next(), whole, "a damaged file")
	x.file = x.file[:len(x.file)/2]
	require.Less(t, x.next(), 0.5, "half a file")

	older := view(t, x.s, 0)
	for _, key := range []int{500, 0, 0, 0, 0, 0} { // until the first write is compacted
		do(t, x.s, putOp(pieceKey(key), "w"))
	}
	x.next()
	layout, err := older.writePieces(io.Discard, x.layout, bytes.NewReader(x.file), 500)
	require.NoError(t, err)
	require.Zero(t, layout.CopiedBytes, "from a later snapshot")

	x = newSeries(t, "v")
	// These states have the same keys and revisions.
	require.NoError(t, x.s.Restore(bytes.NewReader(newSeries(t, "w").file)))
	require.Zero(t, x.next())
	revision := x.s.Revision()
	apply(t, x.s, &trivetpb.Entry{Commands: uploadAll(1, newSeries(t, "x").file, 1<<20)})
	require.Greater(t, x.s.Revision(), revision)
	require.Zero(t, x.next())
}

// failsOnce fails one write.
type failsOnce struct{ after int }

var errOnce = errors.New("the disk was full")

func (w *failsOnce) Write(p []byte) (int, error) {
	if w.after--; w.after == -1 {
		return 0, errOnce
	}
	return len(p), nil
}

func TestASnapshotInPiecesReportsEachFailedWrite(t *testing.T) {
	x := newSeries(t, "v")
	do(t, x.s, putOp(pieceKey(500), "w"))
	for after := 0; ; after++ {
		w := &failsOnce{after}
		_, err := view(t, x.s, 0).writePieces(w, x.layout, bytes.NewReader(x.file), 500)
		if w.after >= 0 {
			require.NoError(t, err)
			return
		}
		require.ErrorIs(t, err, errOnce)
	}
}

// BenchmarkSnapshotAfter writes a million keys of 32 and 64 bytes, of which a range has changed since the last snapshot.
func BenchmarkSnapshotAfter(b *testing.B) {
	s, random := New(), rand.New(rand.NewPCG(1, 2))
	write := func(keys int) {
		for i := range keys {
			do(b, s, putOp(fmt.Sprintf("%032d", i), fmt.Sprintf(`{"user":"%016x","seen":%019d,"ok":true}`, random.Uint64(), random.Uint32())))
		}
	}
	write(1_000_000)
	var last, file bytes.Buffer
	layout, err := view(b, s, 0).WriteSnapshotAfter(&last, nil, nil)
	require.NoError(b, err)
	for _, percent := range []int{1, 10, 100} {
		write(percent * 10_000)
		v := view(b, s, 0)
		for _, way := range []string{"whole", "after"} {
			b.Run(fmt.Sprintf("changed=%d%%/%s", percent, way), func(b *testing.B) {
				for b.Loop() {
					if file.Reset(); way == "whole" {
						err = v.WriteSnapshot(&file)
					} else {
						_, err = v.WriteSnapshotAfter(&file, layout, bytes.NewReader(last.Bytes()))
					}
					require.NoError(b, err)
				}
				b.ReportMetric(float64(file.Len())/(1<<20), "MiB")
			})
		}
	}
}

// Release b60dee51 stored incompressible pieces in raw zstd blocks. It wrote this file.
func TestSnapshotWithUncompressedPiecesIsRestored(t *testing.T) {
	file, err := os.ReadFile("testdata/snapshotraw.golden")
	require.NoError(t, err)
	s := New()
	require.NoError(t, s.Restore(bytes.NewReader(file)))
	source, want := rand.NewChaCha8([32]byte{}), make([]byte, 1000)
	for i := range 7 {
		_, _ = source.Read(want)
		item, found, _ := s.Get([]byte(pieceKey(i)))
		require.True(t, found)
		require.Equal(t, want, item.Value)
	}
}
