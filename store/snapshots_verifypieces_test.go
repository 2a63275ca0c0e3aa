package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// piecedStore has documents under an index and a quota, and retains four revisions.
func piecedStore(t *testing.T) *Store {
	s := storeAt(t, Level)
	apply(t, s, settingsEntry(&trivetpb.Settings{HistoryMs: 1000, HistoryRevisions: 4, Level: Level}))
	fine(t, s, 0, createIndex(indexSpec("n", "key", false, "/n")))
	fine(t, s, 0, quotaWithIndexes("key00", 1<<30, true))
	for i := range 200 {
		do(t, s, putOp(pieceKey(i), fmt.Sprintf(`{"n":%d,"m":1}`, i)))
	}
	return s
}

func TestSnapshotVerificationSkipsAlreadyVerifiedPiecesUnderRandomCommands(t *testing.T) {
	s, r := piecedStore(t), rand.New(rand.NewPCG(1, 2))
	s.eagerWork = 0 // so that range deletes leave stale documents
	var file []byte
	var layout *SnapshotLayout
	var pieces, skipped int
	for round := range 300 {
		key := pieceKey(r.IntN(220))
		command := opCommand(putOp(key, oneOf(r, `{"n":1}`, `{"n":{}}`, `{"m":2}`, "text")))
		switch r.IntN(30) {
		case 0:
			command = createIndex(indexSpec("m", key[:5], false, oneOf(r, "/m", "/n")))
		case 1:
			command = dropIndex("m")
		case 2:
			command = quotaWithIndexes(key[:5], 1<<30, r.IntN(2) == 0)
		case 3:
			command = opCommand(deleteRangeOp(key, key[:6]+"9"))
		case 4:
			command = opCommand(ttlPut(key, "{}", 1000))
		case 5, 6, 7, 8, 9, 10, 11, 12:
			command = &trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: &trivetpb.Expire{}}}
		}
		apply(t, s, &trivetpb.Entry{ClockMs: uint64(100 * round), Commands: []*trivetpb.Command{command}})

		v, known := view(t, s, 0), s.snapshots.verified.Load()
		var next bytes.Buffer
		require.NoError(t, s.WriteVerified(&next, func(w io.Writer) (err error) {
			layout, err = v.writePieces(w, layout, bytes.NewReader(file), 500)
			return err
		}), "round %d", round)
		v.Close()
		file = next.Bytes()
		for id, piece := range *s.snapshots.verified.Load() {
			if pieces++; known != nil && (*known)[id] == piece {
				skipped++
			}
		}
	}
	require.Greater(t, pieces, 1000)
	require.Greater(t, skipped, pieces/2)
}

// framedFile returns a file with a frame for each group of records.
func framedFile(t *testing.T, enc *zstd.Encoder, frames [][]*trivetpb.SnapshotRecord) []byte {
	file := binary.LittleEndian.AppendUint32([]byte(snapshotMagic), formatOf(Level))
	for _, records := range frames {
		file = enc.EncodeAll(encodeRecords(t, records), file)
	}
	return binary.LittleEndian.AppendUint64(file, xxhash.Sum64(file))
}

// The known frames are intact, and what surrounds them is wrong.
func TestIncrementalSnapshotVerificationHidesNoError(t *testing.T) {
	s := piecedStore(t)
	do(t, s, ttlPut(pieceKey(150), "{}", 1000))
	for range 8 {
		do(t, s, putOp("last", ""))
	}
	raw := rawRecords(t, view(t, s, 0))
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	require.NoError(t, err)
	type frames = [][]*trivetpb.SnapshotRecord
	// The first frame has the header, the index, the quota and the lease. Each of the next ten has twenty keys.
	for name, alter := range map[string]func(f frames) frames{
		"nothing":        func(f frames) frames { return f },
		"frames swapped": func(f frames) frames { f[2], f[3] = f[3], f[2]; return f },
		"frame repeated": func(f frames) frames { return slices.Insert(f, 3, f[2]) },
		"frame missing":  func(f frames) frames { return slices.Delete(f, 2, 3) },
		"frame too late": func(f frames) frames { f[11], f[10] = f[10], f[11]; return f },
		"key repeated":   func(f frames) frames { f[3] = slices.Insert(f[3], 0, f[2][19]); return f },
		"key too early":  func(f frames) frames { f[3][0], f[5][0] = f[5][0], f[3][0]; return f },
		"value":          func(f frames) frames { f[4][3].GetVersion().Value[5]++; return f },
		"state hash":     func(f frames) frames { f[0][0].GetHeader().StateHash++; return f },
		"history":        func(f frames) frames { f[0][0].GetHeader().CompactRevision = 30; return f },
		"index field":    func(f frames) frames { f[0][1].GetIndex().Spec.Fields[0].Field = "/m"; return f },
		"index checksum": func(f frames) frames { f[0][1].GetIndex().Checksum++; return f },
		"quota prefix":   func(f frames) frames { f[0][2].GetQuota().Prefix = []byte("key"); return f },
		"quota indexes":  func(f frames) frames { f[0][2].GetQuota().Indexes = false; return f },
		"quota usage":    func(f frames) frames { f[0][2].GetQuota().UsedBytes++; return f },
		"lease missing":  func(f frames) frames { f[0] = f[0][:3]; return f },
		"stale document": func(f frames) frames {
			f[0] = slices.Insert(f[0], 3, &trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Stale{Stale: &trivetpb.SnapshotStale{Key: []byte(pieceKey(50))}}})
			return f
		},
	} {
		split := func() frames {
			records := decodeRecords(t, raw)
			return append(slices.AppendSeq(frames{records[:4:4]}, slices.Chunk(records[4:204], 20)), records[204:])
		}
		require.NoError(t, s.verifyOwn(bytes.NewReader(framedFile(t, enc, split()))))
		require.Len(t, *s.snapshots.verified.Load(), 9, "all but the frame with the lease")

		file := framedFile(t, enc, alter(split()))
		want, got := New().Restore(bytes.NewReader(file)), s.verifyOwn(bytes.NewReader(file))
		if name == "nothing" {
			require.NoError(t, got)
			continue
		}
		require.Error(t, want, name)
		require.ErrorIs(t, got, ErrSnapshotUnloadable, name)
		if name != "key repeated" {
			require.ErrorContains(t, got, want.Error(), name)
		}
	}
}

func TestWriteVerifiedAcceptsIncompressibleAndHighlyCompressibleValues(t *testing.T) {
	s, source := storeAt(t, Level), rand.NewChaCha8([32]byte{})
	incompressible := make([]byte, maxPieceFrameBytes/3)
	for range 4 { // the versions of one key, in a frame that is not buffered
		_, _ = source.Read(incompressible)
		do(t, s, putOp("raw", string(incompressible)))
	}
	do(t, s, putOp("run", strings.Repeat("x", 1<<20)))
	v := view(t, s, 0)
	require.NoError(t, s.WriteVerified(io.Discard, v.WriteSnapshot))
	require.NoError(t, s.WriteVerified(io.Discard, func(w io.Writer) error {
		_, err := v.WriteSnapshotAfter(w, nil, nil)
		return err
	}))
}
