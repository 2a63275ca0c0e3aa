package store

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// The golden files pin the bytes and the meaning of what earlier releases wrote.

var update = flag.Bool("update", false, "write testdata/*.golden anew")

// golden returns a golden file. It writes the file if that was asked for.
func golden(t *testing.T, name string, now []byte) []byte {
	t.Helper()
	if *update {
		require.NoError(t, os.MkdirAll("testdata", 0o755))
		require.NoError(t, os.WriteFile("testdata/"+name, []byte(hex.Dump(now)+hex.EncodeToString(now)+"\n"), 0o644))
	}
	return stored(t, name)
}

// stored returns a golden file that is never written again.
func stored(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	require.NoError(t, err)
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	b, err := hex.DecodeString(string(lines[len(lines)-1]))
	require.NoError(t, err)
	return b
}

// goldenHash is the state hash after the golden entry.
const goldenHash uint64 = 0xccf2c64dc7c9352b

// TestGoldenEntry: a log entry always has the same bytes and the same meaning.
func TestGoldenEntry(t *testing.T) {
	put := putOp("k", "v")
	put.GetPut().Precondition = &trivetpb.Precondition{Kind: trivetpb.Precondition_MOD_REVISION}
	txn := txnOp(addOp("n", -5), deleteRangeOp("x", "y"), rangeOp("", ""))
	txn.GetTxn().If = []*trivetpb.Compare{{Key: []byte("k"), Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_GREATER, Number: 0}}
	txn.GetTxn().Else = []*trivetpb.Op{getOp("k")}
	e := entryOf(1234, put, txn, deleteOp("k"))
	e.Commands = append(e.Commands, settingsEntry(&trivetpb.Settings{HistoryMs: 1000, HistoryRevisions: 10, QuotaBytes: 1 << 30}).Commands...)
	now, err := e.MarshalVT()
	require.NoError(t, err)
	data := golden(t, "entry.golden", now)
	require.Equal(t, data, now)

	old := &trivetpb.Entry{}
	require.NoError(t, old.UnmarshalVT(data))
	s := New()
	apply(t, s, old)
	require.Equal(t, map[string]string{"n": "-5"}, contents(view(t, s, 0)))
	require.Equal(t, Stats{
		Index: 1, Revision: 4, CompactRevision: 1, ClockMS: 1234,
		Hash: 0x0, Keys: 1, Bytes: 131, HistoryRevisions: 3, HistoryBytes: 130 + 131 + 129, ObsoleteBytes: 130 + 129,
		Settings: Settings{HistoryMS: 1000, HistoryRevisions: 10, QuotaBytes: 1 << 30},
	}, withoutHash(s.Stats()))
	require.Equal(t, goldenHash, s.Stats().Hash, "%#x", s.Stats().Hash)
}

// goldenHash2 is the state hash after the second golden entry.
const goldenHash2 uint64 = 0xd013c5bb1eeb11b1

// TestGoldenEntryOfEveryCommand does the same for commands other than key operations, with identities and
// guards. It also pins IDs, tokens and deadlines.
func TestGoldenEntryOfEveryCommand(t *testing.T) {
	const lease, session = 0x61327cda7d247, 0x5e73ff6c1e17b
	chunk := restoreChunk(5, 0, []byte("chunk"))
	e := &trivetpb.Entry{ClockMs: 10_000, Commands: []*trivetpb.Command{
		seedMarker(0xfeed), grant(60_000), openSession(5000, true), openSession(2000, false),
		opCommand(leasePut("leased", "1", lease)), opCommand(ttlPut("ttl", "2", 1500)), keepAlive(lease),
		acquire("lock", "one", 3000, 0), acquire("lock", "two", 4000, 9000), acquire("lock", "three", 4000, 9000),
		keepLock("lock", 1), cancel("lock", 2, true), release("lock", 1),
		guarded(in(opCommand(addOp("n", 1)), session, 2, 1), "lock", 3), keepSession(session), in(opCommand(addOp("n", 1)), session, 2, 0),
		under(grant(1000), "key", "grant"), expire(), chunk, restoreAbort(6), restoreCommit(7, 1),
		closeSession(1), revoke(1),
	}}
	now, err := e.MarshalVT()
	require.NoError(t, err)
	data := golden(t, "entry2.golden", now)
	require.Equal(t, data, now)

	old := &trivetpb.Entry{}
	require.NoError(t, old.UnmarshalVT(data))
	s := New()
	codes := ""
	for _, r := range apply(t, s, old) {
		if r.Problem != nil {
			codes += fmt.Sprint(r.Problem.Code, " ")
		}
	}
	require.Equal(t, "BAD_REQUEST SESSION_EXPIRED LEASE_NOT_FOUND ", codes)
	require.Equal(t, map[string]string{"leased": "1", "ttl": "2", "n": "1"}, contents(view(t, s, 0)))
	got := withoutHash(s.Stats())
	require.Equal(t, Stats{
		Index: 1, Revision: 4, CompactRevision: 1, ClockMS: 10_000, Keys: 3, Bytes: 3*itemOverheadBytes + 13,
		HistoryRevisions: 3, HistoryBytes: 3*itemOverheadBytes + 13,
		Leases: 4, Locks: 1, Sessions: 2, Answers: 2, AnswerBytes: got.AnswerBytes, Settings: got.Settings,
	}, got)
	require.EqualValues(t, 691, got.AnswerBytes, "what an answer counts is part of the state")
	require.Equal(t, goldenHash2, s.Stats().Hash, "%#x", s.Stats().Hash)
	restored(t, s)
}

func withoutHash(s Stats) Stats { s.Hash = 0; return s }

// The golden file must load and have the same records. Another zstd version may compress them differently.
func TestGoldenSnapshot(t *testing.T) {
	s := fullStore(t)
	records := golden(t, "records2.golden", rawRecords(t, view(t, s, 0)))
	file := golden(t, "snapshot2.golden", snapshotOf(t, s).Bytes())
	require.Equal(t, records, rawRecords(t, view(t, s, 0)))
	old := New()
	require.NoError(t, old.Restore(bytes.NewReader(file)))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, records, rawRecords(t, view(t, old, 0)))
	requireSound(t, old, false)
}

// A file from before leases still loads with the same hash, and a state without leases still writes the same
// records.
func TestGoldenSnapshotOfFormat1(t *testing.T) {
	s := sampleStore(t)
	records, file := stored(t, "records1.golden"), stored(t, "snapshot1.golden")
	require.Equal(t, records, rawRecords(t, view(t, s, 0)))
	old := New()
	require.NoError(t, old.Restore(bytes.NewReader(file)))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, records, rawRecords(t, view(t, old, 0)))
	info, err := VerifySnapshot(bytes.NewReader(file))
	require.NoError(t, err)
	require.EqualValues(t, 1, info.Format)
	// Records that this format did not have are refused in it.
	later := bytes.Clone(snapshotOf(t, fullStore(t)).Bytes())
	later[8] = 1
	later = binary.LittleEndian.AppendUint64(later[:len(later)-8], xxhash.Sum64(later[:len(later)-8]))
	require.ErrorIs(t, New().Restore(bytes.NewReader(later)), ErrSnapshotCorrupt)
}

// goldenHash6 is the state hash after the golden entry of levels.Etcd.
const goldenHash6 uint64 = 0x91d93c480ca3a32a

// TestGoldenEntryOfLevel6 is TestGoldenEntry for what came with levels.Etcd.
func TestGoldenEntryOfLevel6(t *testing.T) {
	kept := leasePut("k", "", 0)
	kept.GetPut().KeepValue = true
	renewed := putOp("k", "w")
	renewed.GetPut().KeepLease = true
	sorted := rangeOp("", "")
	sorted.GetRange().Sort, sorted.GetRange().Descending, sorted.GetRange().MinModRevision, sorted.GetRange().Revision = trivetpb.RangeOp_MOD_REVISION, true, 2, 3
	missing := txnOp(putOp("in", "txn"))
	missing.GetTxn().If = []*trivetpb.Compare{{Range: PrefixRange([]byte("none")), Target: trivetpb.Compare_VERSION, OrMissing: true}}
	chosen := grant(60_000)
	chosen.GetLeaseGrant().Id = 1 << 60
	e := &trivetpb.Entry{ClockMs: 10_000, Commands: []*trivetpb.Command{
		seedMarker(0xfeed), chosen, opCommand(leasePut("k", "v", 1<<60)), opCommand(renewed), opCommand(kept), opCommand(txnOp(missing, sorted)), compactTo(3),
	}}
	now, err := e.MarshalVT()
	require.NoError(t, err)
	data := golden(t, "entry6.golden", now)
	require.Equal(t, data, now)

	old := &trivetpb.Entry{}
	require.NoError(t, old.UnmarshalVT(data))
	s := New()
	apply(t, s, levelEntry(levels.Etcd))
	results := apply(t, s, old)
	for _, r := range results {
		require.Nil(t, r.Problem)
	}
	items := results[5].GetTxn().Results[1].GetRange().Items
	require.Len(t, items, 1)
	require.Equal(t, "w", string(items[0].Value))
	require.Equal(t, map[string]string{"k": "w", "in": "txn"}, contents(view(t, s, 0)))
	require.EqualValues(t, 3, s.Stats().CompactRevision)
	require.Equal(t, goldenHash6, s.Stats().Hash, "%#x", s.Stats().Hash)
	restored(t, s)
}
