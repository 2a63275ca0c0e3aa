package store

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"trivet/trivetpb"
)

func noise(source *rand.ChaCha8, n int) string {
	b := make([]byte, n)
	_, _ = source.Read(b)
	return string(b)
}

func TestRawFramesAreZstd(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	var file, want bytes.Buffer
	frames := &rawFrames{w: &file}
	for _, writes := range [][]int{{}, {0}, {1}, {rawBlockBytes}, {rawBlockBytes + 1, 0, 3 * rawBlockBytes, 70_000}} {
		for _, size := range writes {
			n, err := io.WriteString(io.MultiWriter(frames, &want), noise(source, size))
			require.NoError(t, err)
			require.Equal(t, size, n)
		}
		require.NoError(t, frames.Close())
	}
	dec, err := zstd.NewReader(&file, zstd.WithDecoderMaxWindow(maxWindowBytes))
	require.NoError(t, err)
	defer dec.Close()
	got, err := io.ReadAll(dec)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want.Bytes(), got))
}

// A piece has one key, whose value is text (t) or noise (n). Capital letters are the pieces that are written raw.
func TestOnlyPiecesAfterThoseThatDidNotShrinkAreRaw(t *testing.T) {
	raw := func(n int) string { return strings.Repeat("N", n) }
	for name, want := range map[string]string{
		"text":             "tttttttt",
		"noise among text": "tnttntntntt",
		"noise":            "nnNnNNNn" + raw(7) + "n" + raw(15) + "n" + raw(15) + "nN",
		"text after noise": "nnNnNttnnNnNtnnt",
	} {
		t.Run(name, func(t *testing.T) {
			x, source := &series{t: t, s: New()}, rand.NewChaCha8([32]byte{})
			for i, kind := range strings.ToLower(want) {
				value := strings.Repeat("text", 250)
				if kind == 'n' {
					value = noise(source, 1000)
				}
				do(t, x.s, putOp(pieceKey(i), value))
			}
			for _, copied := range []bool{false, true} {
				require.Equal(t, copied, x.next() > 0)
				got := []byte(strings.ToLower(want))
				require.Len(t, x.layout.settled, len(got))
				for i, p := range x.layout.settled {
					if bytes.HasPrefix(x.file[p.offset:], []byte(rawFrameHeader)) {
						got[i] -= 'n' - 'N'
					}
				}
				require.Equal(t, want, string(got))
			}
		})
	}
}

// What would shrink is not left raw for good because of noise before it.
func TestSnapshotsBesideNoiseStayNearTheirCompressedSize(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	for name, value := range map[string]string{"text": strings.Repeat("text", 2500), "copies of noise": noise(source, 10_000)} {
		t.Run(name, func(t *testing.T) {
			s := New()
			apply(t, s, settingsEntry(&trivetpb.Settings{HistoryMs: 1000, HistoryRevisions: 1}))
			var last, whole bytes.Buffer
			var layout *SnapshotLayout
			first := 0
			for round := range 6 {
				for i := range 8 * 27 { // eight whole pieces, after which a run begins
					do(t, s, putOp("a/"+pieceKey(i), noise(source, 10_000)))
				}
				for i := range 200 {
					do(t, s, putOp("b/"+pieceKey(200*round+i), value))
				}
				var file bytes.Buffer
				var err error
				v := view(t, s, 0)
				layout, err = v.writePieces(&file, layout, bytes.NewReader(last.Bytes()), 256<<10, thorough)
				require.NoError(t, err)
				require.Contains(t, file.String(), rawFrameHeader)
				require.NoError(t, New().Restore(bytes.NewReader(file.Bytes())))
				if whole.Reset(); round == 0 {
					first = file.Len()
				}
				require.NoError(t, v.WriteSnapshot(&whole))
				if last = file; name == "text" {
					require.Less(t, file.Len(), whole.Len()*21/20)
				}
			}
			require.Less(t, last.Len(), first*5/4, "10 MB that shrink were added")
		})
	}
}

func TestHasteLeavesRawOnlyWhatShrinksByLessThanHalf(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	same := noise(source, 64)
	for name, value := range map[string]func() string{
		"noise":           func() string { return noise(source, 64) },
		"copies of noise": func() string { return same },
		"text":            func() string { return fmt.Sprintf(`{"id":"%x","state":"running"}`, noise(source, 16)) },
	} {
		s := New()
		for i := range 5000 {
			do(t, s, putOp(fmt.Sprintf("%032d", i), value()))
		}
		size := func(e effort) int {
			var file bytes.Buffer
			_, err := view(t, s, 0).writePieces(&file, nil, nil, 16<<10, e)
			require.NoError(t, err)
			require.NoError(t, New().Restore(bytes.NewReader(file.Bytes())))
			return file.Len()
		}
		if ratio := float64(size(hasty)) / float64(size(thorough)); name == "noise" {
			require.InDelta(t, 1.6, ratio, 0.4)
		} else {
			require.Equal(t, 1.0, ratio, name)
		}
	}
}

func TestHasteCompressesTextAfterNoise(t *testing.T) {
	s, source := New(), rand.NewChaCha8([32]byte{})
	for i := range 8 { // a run of seven pieces begins after these
		do(t, s, putOp("a/"+pieceKey(i), noise(source, 10_000)))
		do(t, s, putOp("b/"+pieceKey(i), strings.Repeat(`{"name":"The quick brown fox","id":1234567890}`, 220)))
	}
	var file bytes.Buffer
	_, err := view(t, s, 0).writePieces(&file, nil, nil, 10_000, hasty)
	require.NoError(t, err)
	require.Less(t, file.Len(), 9*10_000)
}

func TestRawPiecesReportEachFailedWrite(t *testing.T) {
	x, source := &series{t: t, s: New()}, rand.NewChaCha8([32]byte{})
	for i := range 6 {
		do(t, x.s, putOp(pieceKey(i), noise(source, 1000)))
	}
	do(t, x.s, putOp(pieceKey(6), strings.Repeat("text", 250)))
	x.requireFailuresReported()
}

// BenchmarkSnapshotOfNoise writes 200,000 keys of 32 bytes with random values, all compressed, in pieces, and in haste.
func BenchmarkSnapshotOfNoise(b *testing.B) {
	for _, valueBytes := range []int{64, 256, 1024} {
		s, source := New(), rand.NewChaCha8([32]byte{})
		for i := range 200_000 {
			do(b, s, putOp(fmt.Sprintf("%032d", i), noise(source, valueBytes)))
		}
		v := view(b, s, 0)
		for _, way := range []string{"whole", "pieces", "haste"} {
			b.Run(fmt.Sprintf("value=%d/%s", valueBytes, way), func(b *testing.B) {
				var file bytes.Buffer
				for b.Loop() {
					var err error
					switch file.Reset(); way {
					case "whole":
						err = v.WriteSnapshot(&file)
					case "pieces":
						_, err = v.WriteSnapshotAfter(&file, nil, nil)
					case "haste":
						_, err = v.WriteSnapshotInHaste(&file, nil, nil)
					}
					require.NoError(b, err)
				}
				b.ReportMetric(float64(file.Len())/(1<<20), "MiB")
			})
		}
	}
}
