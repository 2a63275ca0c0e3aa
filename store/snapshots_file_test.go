package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/sessions"
)

func snapshotOf(t testing.TB, s *Store) *bytes.Buffer {
	t.Helper()
	v, err := s.View(0)
	require.NoError(t, err)
	defer v.Close()
	var file bytes.Buffer
	require.NoError(t, v.WriteSnapshot(&file))
	return &file
}

// sampleStore returns a store with live keys, a tombstone, a txn, and compacted and retained
// history.
func sampleStore(t testing.TB) *Store {
	s := New()
	apply(t, s, settingsEntry(&trivetpb.Settings{HistoryRevisions: 4, QuotaBytes: 1 << 20}))
	apply(t, s, entryOf(1000, putOp("a", "compacted"), putOp("a", "base"), putOp("gone", "x"), deleteOp("gone")))
	apply(t, s, entryOf(2000, putOp("b", ""), txnOp(putOp("\xff", "ff"), addOp("n", 41), deleteOp("b"))))
	apply(t, s, entryOf(3000, addOp("n", 1), putOp("a", "new")))
	s.Advance(9)
	return s
}

func TestSnapshotRoundTrip(t *testing.T) {
	for name, s := range map[string]*Store{"keys alone": sampleStore(t), "everything": fullStore(t)} {
		t.Run(name, func(t *testing.T) { testRoundTrip(t, s) })
	}
	empty := New()
	require.NoError(t, empty.Restore(snapshotOf(t, New())))
	require.Equal(t, New().Stats(), empty.Stats())
}

func testRoundTrip(t *testing.T, s *Store) {
	file := snapshotOf(t, s).Bytes()

	header, err := ReadSnapshotHeader(bytes.NewReader(file))
	require.NoError(t, err)
	require.Equal(t, s.Stats().Hash, header.StateHash)
	require.Equal(t, s.Index(), header.Index)
	info, err := VerifySnapshot(iotest.OneByteReader(bytes.NewReader(file)))
	require.NoError(t, err)
	require.True(t, proto.Equal(header, info.Header))
	st := s.Stats()
	require.Equal(t, []uint64{st.Keys, st.Bytes, uint64(len(file))}, []uint64{info.Keys, info.Bytes, info.FileBytes})
	require.Equal(t, []uint64{st.Leases, st.Answers, 2}, []uint64{info.Leases, info.Answers, uint64(info.Format)})
	require.GreaterOrEqual(t, info.Versions, st.Keys)

	for name, r := range map[string]io.Reader{
		"at once": bytes.NewReader(file), "byte by byte": iotest.OneByteReader(bytes.NewReader(file)),
		"with the end": iotest.DataErrReader(bytes.NewReader(file)),
	} {
		restored := New()
		do(t, restored, putOp("other", "1"))
		require.NoError(t, restored.Restore(r), name)
		require.Equal(t, st, restored.Stats())
		require.Equal(t, rawRecords(t, view(t, s, 0)), rawRecords(t, view(t, restored, 0)))
		require.Equal(t, st.Index, restored.Index())
		require.Equal(t, st.Revision, restored.Revision())
	}
}

// TestEveryTruncatedBitFlippedOrExtendedSnapshotIsRefused: every truncation, every flipped bit, and additional bytes at
// the end.
func TestEveryTruncatedBitFlippedOrExtendedSnapshotIsRefused(t *testing.T) {
	longtest.Skip(t)
	file := snapshotOf(t, fullStore(t)).Bytes()
	s := New()
	do(t, s, putOp("a", "untouched"))
	before, raw := s.Stats(), rawRecords(t, view(t, s, 0))
	refused := func(b []byte, what string, at int) {
		err := s.Restore(bytes.NewReader(b))
		if !errors.Is(err, ErrSnapshotCorrupt) && !errors.Is(err, ErrSnapshotVersion) {
			t.Fatalf("%s at %d: %v", what, at, err)
		}
		if _, err := VerifySnapshot(bytes.NewReader(b)); err == nil {
			t.Fatalf("%s at %d: verified", what, at)
		}
	}
	for n := range file {
		refused(file[:n], "cut", n)
		for bit := range 8 {
			b := bytes.Clone(file)
			b[n] ^= 1 << bit
			refused(b, "flipped", 8*n+bit)
		}
	}
	refused(append(bytes.Clone(file), 0), "a byte more", 0)
	refused(append(bytes.Clone(file), file...), "twice", 0)
	require.Equal(t, before, s.Stats())
	require.Equal(t, raw, rawRecords(t, view(t, s, 0)))

	newer := bytes.Clone(file)
	newer[8] = byte(formatOf(Level) + 1)
	err := s.Restore(bytes.NewReader(newer))
	require.ErrorIs(t, err, ErrSnapshotVersion)
	require.ErrorContains(t, err, fmt.Sprint("format ", newer[8]))
	broken := errors.New("connection lost")
	err = s.Restore(io.MultiReader(bytes.NewReader(file[:50]), iotest.ErrReader(broken)))
	require.ErrorIs(t, err, broken, "not the snapshot's fault")
	require.NotErrorIs(t, err, ErrSnapshotCorrupt)
}

func TestWriteSnapshotReturnsTheWritersError(t *testing.T) {
	s := sampleStore(t)
	size := snapshotOf(t, s).Len()
	v := view(t, s, 0)
	for n := range size {
		require.ErrorIs(t, v.WriteSnapshot(&fullWriter{n}), errFull, "after %d bytes", n)
	}
	require.NoError(t, v.WriteSnapshot(&fullWriter{size}))
}

var errFull = errors.New("full")

type fullWriter struct{ left int }

func (w *fullWriter) Write(p []byte) (int, error) {
	n := min(len(p), w.left)
	w.left -= n
	if n < len(p) {
		return n, errFull
	}
	return n, nil
}

// fileOf makes a file from records, as WriteSnapshot does, with a correct checksum, in the format
// for their level: that of level 0 if they do not begin with a header.
func fileOf(t testing.TB, records []byte) []byte {
	t.Helper()
	first := &trivetpb.SnapshotRecord{}
	if size, n := binary.Uvarint(records); n > 0 && size <= uint64(len(records)-n) {
		_ = first.UnmarshalVT(records[n : n+int(size)])
	}
	file := bytes.NewBufferString(snapshotMagic)
	_ = binary.Write(file, binary.LittleEndian, formatOf(first.GetHeader().GetSettings().GetLevel()))
	enc, err := zstd.NewWriter(file, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<16))
	require.NoError(t, err)
	_, err = enc.Write(records)
	require.NoError(t, err)
	require.NoError(t, enc.Close())
	return binary.LittleEndian.AppendUint64(file.Bytes(), xxhash.Sum64(file.Bytes()))
}

func decodeRecords(t testing.TB, b []byte) (records []*trivetpb.SnapshotRecord) {
	t.Helper()
	for len(b) > 0 {
		size, n := binary.Uvarint(b)
		m := &trivetpb.SnapshotRecord{}
		require.NoError(t, m.UnmarshalVT(b[n:n+int(size)]))
		records = append(records, m)
		b = b[n+int(size):]
	}
	return records
}

func encodeRecords(t testing.TB, records []*trivetpb.SnapshotRecord) []byte {
	t.Helper()
	var out bytes.Buffer
	w := recordWriter{w: &out}
	for _, r := range records {
		w.write(r)
	}
	require.NoError(t, w.flush())
	return out.Bytes()
}

// TestSnapshotWithInvalidKeysIsRejected: the files have a correct checksum and wrong content, as after a bug in
// a writer.
func TestSnapshotWithInvalidKeysIsRejected(t *testing.T) {
	raw := rawRecords(t, view(t, sampleStore(t), 0))
	require.NoError(t, New().Restore(bytes.NewReader(fileOf(t, raw))))
	type records = []*trivetpb.SnapshotRecord
	header := func(r records) *trivetpb.SnapshotHeader { return r[0].GetHeader() }
	versionOf := func(r records, key string, n int) *trivetpb.SnapshotVersion {
		for _, m := range r {
			if v := m.GetVersion(); v != nil && string(v.Key) == key {
				if n == 0 {
					return v
				}
				n--
			}
		}
		panic(key)
	}
	clock := func(r records) *trivetpb.SnapshotClock { return r[len(r)-2].GetClock() }
	for name, change := range map[string]func(r records) records{
		"no header":                   func(r records) records { return r[1:] },
		"two headers":                 func(r records) records { return append(r[:1:1], r...) },
		"no footer":                   func(r records) records { return r[:len(r)-1] },
		"after the footer":            func(r records) records { return append(r, r[len(r)-1]) },
		"a version less":              func(r records) records { return append(r[:1:1], r[2:]...) },
		"a clock before the versions": func(r records) records { return append(append(r[:1:1], r[len(r)-2]), r[1:]...) },
		"another order of keys":       func(r records) records { r[1], r[4] = r[4], r[1]; return r },
		"another order of versions":   func(r records) records { r[1], r[2] = r[2], r[1]; return r },
		"a version twice":             func(r records) records { return append(r[:2:2], r[1:]...) },
		"the hash":                    func(r records) records { header(r).StateHash++; return r },
		"the clock":                   func(r records) records { header(r).ClockMs = 1; return r },
		"the clock, a little":         func(r records) records { header(r).ClockMs++; return r },
		"the revision":                func(r records) records { header(r).Revision++; return r },
		"a low revision":              func(r records) records { header(r).Revision--; return r },
		"the compact revision":        func(r records) records { header(r).CompactRevision--; return r },
		"a high compact revision":     func(r records) records { header(r).CompactRevision = 99; return r },
		"no compact revision":         func(r records) records { header(r).CompactRevision = 0; return r },
		"no settings":                 func(r records) records { header(r).Settings = nil; return r },
		"zero settings":               func(r records) records { header(r).Settings.HistoryMs = 0; return r },
		"other settings":              func(r records) records { header(r).Settings.QuotaBytes++; return r },
		"a header's new field":        func(r records) records { withUnknown(header(r)); return r },
		"a version's new field":       func(r records) records { withUnknown(r[1].GetVersion()); return r },
		"a clock's new field":         func(r records) records { withUnknown(clock(r)); return r },
		"a footer's new field":        func(r records) records { withUnknown(r[len(r)-1].GetFooter()); return r },
		"a record's new field":        func(r records) records { withUnknown(r[1]); return r },
		"an empty record":             func(r records) records { r[1] = &trivetpb.SnapshotRecord{}; return r },
		"a live value":                func(r records) records { versionOf(r, "a", 1).Value[0]++; return r },
		"a base's version":            func(r records) records { versionOf(r, "a", 0).Version++; return r },
		"a base's creation":           func(r records) records { versionOf(r, "a", 0).CreateRevision = 0; return r },
		"a base's tombstone":          func(r records) records { deleteRecord(versionOf(r, "a", 0)); return r },
		"a place":                     func(r records) records { versionOf(r, "n", 0).Sub++; return r },
		"a key too long":              func(r records) records { versionOf(r, "n", 0).Key = make([]byte, MaxKeyBytes+1); return r },
		"no key":                      func(r records) records { r[1].GetVersion().Key = nil; return r },
		"a value too long":            func(r records) records { versionOf(r, "n", 1).Value = make([]byte, HardMaxValueBytes+1); return r },
		"a tombstone with a value":    func(r records) records { versionOf(r, "b", 1).Value = []byte("x"); return r },
		"a clock out of order":        func(r records) records { clock(r).Revision = 4; return r },
		"a clock that stands":         func(r records) records { clock(r).ClockMs = 2000; return r },
		"a clock ahead":               func(r records) records { clock(r).ClockMs = 4000; return r },
		"no clocks":                   func(r records) records { return append(r[:len(r)-3:len(r)-3], r[len(r)-1]) },
	} {
		t.Run(name, func(t *testing.T) {
			r := change(decodeRecords(t, raw))
			if f := r[len(r)-1].GetFooter(); f != nil {
				f.Records = uint64(len(r) - 1) // a valid count, so that another check must fail
			}
			file := fileOf(t, encodeRecords(t, r))
			s := New()
			require.ErrorIs(t, s.Restore(bytes.NewReader(file)), ErrSnapshotCorrupt)
			require.Equal(t, New().Stats(), s.Stats())
		})
	}
	r := decodeRecords(t, raw)
	r[len(r)-1].GetFooter().Records++
	require.ErrorContains(t, New().Restore(bytes.NewReader(fileOf(t, encodeRecords(t, r)))), "footer")
	// No memory is allocated for a length that is not followed by that many bytes.
	huge := binary.AppendUvarint(nil, 1<<40)
	require.ErrorIs(t, New().Restore(bytes.NewReader(fileOf(t, huge))), ErrSnapshotCorrupt)
	// Nor for the window of a frame.
	window := []byte{0x28, 0xb5, 0x2f, 0xfd, 0x00, 0xff, 0, 0, 0}
	file := append(fileOf(t, nil)[:snapshotPreludeBytes], window...)
	file = binary.LittleEndian.AppendUint64(file, xxhash.Sum64(file))
	require.ErrorIs(t, New().Restore(bytes.NewReader(file)), ErrSnapshotCorrupt)
}

// The same for records other than key versions and clocks.
func TestSnapshotWithInvalidNonKeyRecordsIsRejected(t *testing.T) {
	raw := rawRecords(t, view(t, fullStore(t), 0))
	require.NoError(t, New().Restore(bytes.NewReader(fileOf(t, raw))))
	type records = []*trivetpb.SnapshotRecord
	header := func(r records) *trivetpb.SnapshotHeader { return r[0].GetHeader() }
	// find returns the index of the nth record for which is returns true.
	find := func(r records, n int, is func(m *trivetpb.SnapshotRecord) bool) int {
		for i, m := range r {
			if is(m) {
				if n == 0 {
					return i
				}
				n--
			}
		}
		panic("no such record")
	}
	leaseAt := func(r records, n int) int {
		return find(r, n, func(m *trivetpb.SnapshotRecord) bool { return m.GetLease() != nil })
	}
	lockAt := func(r records, n int) int {
		return find(r, n, func(m *trivetpb.SnapshotRecord) bool { return m.GetLock() != nil })
	}
	sessionAt := func(r records, n int) int {
		return find(r, n, func(m *trivetpb.SnapshotRecord) bool { return m.GetSession() != nil })
	}
	resultAt := func(r records, n int) int {
		return find(r, n, func(m *trivetpb.SnapshotRecord) bool { return m.GetAnswer().GetSession() != 0 })
	}
	keyedAt := func(r records, n int) int {
		return find(r, n, func(m *trivetpb.SnapshotRecord) bool { return len(m.GetAnswer().GetIdempotencyKey()) != 0 })
	}
	uploadAt := func(r records, n int) int {
		return find(r, n, func(m *trivetpb.SnapshotRecord) bool { return m.GetUpload() != nil })
	}
	lease := func(r records, n int) *trivetpb.SnapshotLease { return r[leaseAt(r, n)].GetLease() }
	plain := func(r records) *trivetpb.SnapshotLease { // the one that a client was granted
		for i := 0; ; i++ {
			if l := lease(r, i); !l.Own && len(l.Lock) == 0 {
				return l
			}
		}
	}
	own := func(r records) *trivetpb.SnapshotLease {
		for i := 0; ; i++ {
			if l := lease(r, i); l.Own {
				return l
			}
		}
	}
	lock := func(r records, n int) *trivetpb.SnapshotLock { return r[lockAt(r, n)].GetLock() }
	session := func(r records, n int) *trivetpb.SnapshotSession { return r[sessionAt(r, n)].GetSession() }
	cachedResult := func(r records, n int) *trivetpb.SnapshotAnswer { return r[resultAt(r, n)].GetAnswer() }
	keyed := func(r records, n int) *trivetpb.SnapshotAnswer { return r[keyedAt(r, n)].GetAnswer() }
	upload := func(r records, n int) *trivetpb.SnapshotUpload { return r[uploadAt(r, n)].GetUpload() }
	without := func(r records, i int) records { return slices.Delete(r, i, i+1) }
	moved := func(r records, from, to int) records {
		m := r[from]
		return slices.Insert(slices.Delete(r, from, from+1), to, m)
	}
	for name, change := range map[string]func(r records) records{
		"the seed":                       func(r records) records { header(r).Seed++; return r },
		"the next id":                    func(r records) records { header(r).NextId++; return r },
		"the last token":                 func(r records) records { header(r).NextToken++; return r },
		"a last token past all":          func(r records) records { header(r).NextToken = 1 << 63; return r },
		"a last token before others":     func(r records) records { header(r).NextToken = 1; return r },
		"no lease of a key":              func(r records) records { plain(r).Id++; return r },
		"a lease less":                   func(r records) records { return without(r, leaseAt(r, 0)) },
		"a lease twice":                  func(r records) records { return slices.Insert(r, 1, r[leaseAt(r, 0)]) },
		"leases in another order":        func(r records) records { return moved(r, leaseAt(r, 0), leaseAt(r, 1)) },
		"a lease after the versions":     func(r records) records { return moved(r, leaseAt(r, 1), len(r)-4) },
		"a lease 0":                      func(r records) records { lease(r, 0).Id = 0; return r },
		"a lease's large id":             func(r records) records { lease(r, 3).Id = 1 << 52; return r },
		"a lease's ttl":                  func(r records) records { plain(r).TtlMs++; return r },
		"a lease's short ttl":            func(r records) records { plain(r).TtlMs = 1; return r },
		"a lease's deadline":             func(r records) records { plain(r).DeadlineMs--; return r },
		"a lease's late deadline":        func(r records) records { plain(r).DeadlineMs += 1e6; return r },
		"whose a lease is":               func(r records) records { plain(r).Own = true; return r },
		"a single put's lease, no key":   func(r records) records { lease(r, 0).Own, lease(r, 0).Lock = true, nil; return r },
		"a single put's lease of a lock": func(r records) records { own(r).Lock = []byte("lock/a"); return r },
		"a lease of no lock":             func(r records) records { plain(r).Lock = []byte("lock/x"); return r },
		"a lease's new field":            func(r records) records { withUnknown(lease(r, 0)); return r },
		"an empty lease":                 func(r records) records { r[leaseAt(r, 0)].GetLease().Reset(); return r },
		"a live version that expired": func(r records) records {
			r[find(r, 0, func(m *trivetpb.SnapshotRecord) bool { return m.GetVersion().GetVersion() == 1 })].GetVersion().Expired = true
			return r
		},
		"a tombstone's version": func(r records) records {
			r[find(r, 0, func(m *trivetpb.SnapshotRecord) bool { return m.GetVersion().GetExpired() })].GetVersion().Version = 1
			return r
		},
		"a lock less":                  func(r records) records { return without(r, lockAt(r, 1)) },
		"a lock twice":                 func(r records) records { return slices.Insert(r, lockAt(r, 0), r[lockAt(r, 0)]) },
		"locks in another order":       func(r records) records { return moved(r, lockAt(r, 0), lockAt(r, 1)) },
		"a lock before the versions":   func(r records) records { return moved(r, lockAt(r, 0), leaseAt(r, 0)) },
		"a lock's name":                func(r records) records { lock(r, 1).Name = []byte("lock/c"); return r },
		"a lock without a name":        func(r records) records { lock(r, 0).Name = nil; return r },
		"a lock without a holder":      func(r records) records { lock(r, 0).Holder = nil; return r },
		"a lock's lease":               func(r records) records { lock(r, 0).Holder.Lease = plain(r).Id; return r },
		"a lock's ttl":                 func(r records) records { lock(r, 0).Holder.TtlMs++; return r },
		"a lock's owner":               func(r records) records { lock(r, 0).Holder.Owner = "another"; return r },
		"an owner that is no text":     func(r records) records { lock(r, 0).Holder.Owner = "\xff"; return r },
		"a long owner":                 func(r records) records { lock(r, 0).Holder.Owner = strings.Repeat("o", MaxOwnerBytes+1); return r },
		"a lock's token":               func(r records) records { lock(r, 1).Holder.Token = 1; return r },
		"a lock's token 0":             func(r records) records { lock(r, 1).Holder.Token = 0; return r },
		"a lock's new field":           func(r records) records { withUnknown(lock(r, 0)); return r },
		"a holder's new field":         func(r records) records { withUnknown(lock(r, 0).Holder); return r },
		"a rest of a queue":            func(r records) records { lock(r, 1).Holder, lock(r, 1).Name = nil, lock(r, 0).Name; return r },
		"a waiter less":                func(r records) records { lock(r, 0).Queue = lock(r, 0).Queue[1:]; return r },
		"waiters in another order":     func(r records) records { slices.Reverse(lock(r, 0).Queue); return r },
		"a waiter before the holder":   func(r records) records { lock(r, 0).Holder.Token = 4; return r },
		"a waiter's lease":             func(r records) records { lock(r, 0).Queue[0].Waiter.Lease = 1; return r },
		"a waiter's ttl":               func(r records) records { lock(r, 0).Queue[0].Waiter.TtlMs = 0; return r },
		"a waiter's late deadline":     func(r records) records { lock(r, 0).Queue[0].DeadlineMs += MaxWaitMS; return r },
		"a waiter's deadline":          func(r records) records { lock(r, 0).Queue[0].DeadlineMs--; return r },
		"an empty waiter":              func(r records) records { lock(r, 0).Queue[0].Waiter = nil; return r },
		"a waiter's new field":         func(r records) records { withUnknown(lock(r, 0).Queue[0]); return r },
		"a session less":               func(r records) records { return without(r, sessionAt(r, 1)) },
		"a session twice":              func(r records) records { return slices.Insert(r, sessionAt(r, 0), r[sessionAt(r, 0)]) },
		"sessions in another order":    func(r records) records { return moved(r, sessionAt(r, 0), sessionAt(r, 1)) },
		"a session before the locks":   func(r records) records { return moved(r, sessionAt(r, 0), lockAt(r, 0)) },
		"a session with a lease's id":  func(r records) records { session(r, 0).Id = lease(r, 0).Id; return r },
		"a session's ttl":              func(r records) records { session(r, 0).TtlMs = 1; return r },
		"a session's deadline":         func(r records) records { session(r, 0).DeadlineMs--; return r },
		"a session's late deadline":    func(r records) records { session(r, 0).DeadlineMs += 1e9; return r },
		"a session's ack":              func(r records) records { session(r, 0).Ack++; return r },
		"a session's kind":             func(r records) records { session(r, 0).Node = !session(r, 0).Node; return r },
		"a session's new field":        func(r records) records { withUnknown(session(r, 0)); return r },
		"an answer less":               func(r records) records { return without(r, resultAt(r, 0)) },
		"an answer twice":              func(r records) records { return slices.Insert(r, resultAt(r, 0), r[resultAt(r, 0)]) },
		"an answer of another session": func(r records) records { cachedResult(r, 0).Session++; return r },
		"an answer before its session": func(r records) records { return moved(r, resultAt(r, 0), sessionAt(r, 0)) },
		"an answer's seq":              func(r records) records { cachedResult(r, 0).Seq++; return r },
		"an acknowledged answer":       func(r records) records { cachedResult(r, 0).Seq = 0; return r },
		"an answer past the window":    func(r records) records { cachedResult(r, 0).Seq += sessions.MaxOpenSeqs; return r },
		"an answer of two identities":  func(r records) records { cachedResult(r, 0).IdempotencyKey = []byte("key"); return r },
		"an answer that ends":          func(r records) records { cachedResult(r, 0).DeadlineMs = 1; return r },
		"an answer without a result":   func(r records) records { cachedResult(r, 0).Result = nil; return r },
		"an answer of a repeat":        func(r records) records { cachedResult(r, 0).Result.Replayed = true; return r },
		"another answer": func(r records) records {
			cachedResult(r, 0).Result = &trivetpb.Result{Problem: &trivetpb.Problem{Detail: "longer or shorter"}}
			return r
		},
		"an answer's new field":     func(r records) records { withUnknown(cachedResult(r, 0)); return r },
		"a result's new field":      func(r records) records { withUnknown(cachedResult(r, 0).Result); return r },
		"a key less":                func(r records) records { return without(r, keyedAt(r, 0)) },
		"a key twice":               func(r records) records { return slices.Insert(r, keyedAt(r, 0), r[keyedAt(r, 0)]) },
		"keys in another order":     func(r records) records { return moved(r, keyedAt(r, 0), keyedAt(r, 1)) },
		"keys before the sessions":  func(r records) records { return moved(r, keyedAt(r, 0), sessionAt(r, 0)) },
		"a key's name":              func(r records) records { keyed(r, 0).IdempotencyKey = []byte("another ident. key"); return r },
		"a long key":                func(r records) records { keyed(r, 0).IdempotencyKey = make([]byte, 129); return r },
		"a key's fingerprint":       func(r records) records { keyed(r, 0).Fingerprint[0]++; return r },
		"a key's short fingerprint": func(r records) records { keyed(r, 0).Fingerprint = keyed(r, 0).Fingerprint[:15]; return r },
		"a key's deadline":          func(r records) records { keyed(r, 0).DeadlineMs--; return r },
		"a key's late deadline":     func(r records) records { keyed(r, 2).DeadlineMs += 1e6; return r },
		"a key with a seq":          func(r records) records { keyed(r, 0).Seq = 1; return r },
		"an item's new field": func(r records) records {
			i := find(r, 0, func(m *trivetpb.SnapshotRecord) bool { return m.GetAnswer().GetResult().GetRange() != nil })
			withUnknown(r[i].GetAnswer().Result.GetRange().Items[0])
			return r
		},
		"a chunk less":                  func(r records) records { return without(r, uploadAt(r, 1)) },
		"the first chunk less":          func(r records) records { return without(r, uploadAt(r, 0)) },
		"a chunk twice":                 func(r records) records { return slices.Insert(r, uploadAt(r, 0), r[uploadAt(r, 0)]) },
		"chunks in another order":       func(r records) records { return moved(r, uploadAt(r, 0), uploadAt(r, 1)) },
		"a chunk before the keys":       func(r records) records { return moved(r, uploadAt(r, 0), keyedAt(r, 0)) },
		"a chunk of another upload":     func(r records) records { upload(r, 1).Upload++; return r },
		"a chunk's offset":              func(r records) records { upload(r, 1).Offset++; return r },
		"a chunk's data":                func(r records) records { upload(r, 1).Data[0]++; return r },
		"a chunk without data":          func(r records) records { upload(r, 1).Data = nil; return r },
		"a chunk's deadline":            func(r records) records { upload(r, 1).DeadlineMs++; return r },
		"an upload's late deadline":     func(r records) records { upload(r, 0).DeadlineMs += 1e6; upload(r, 1).DeadlineMs += 1e6; return r },
		"a chunk's new field":           func(r records) records { withUnknown(upload(r, 0)); return r },
		"another header":                func(r records) records { return slices.Insert(r, uploadAt(r, 0), r[0]) },
		"a version among the rest":      func(r records) records { return moved(r, leaseAt(r, 0)+10, uploadAt(r, 0)) },
		"an empty record among the end": func(r records) records { return slices.Insert(r, uploadAt(r, 0), &trivetpb.SnapshotRecord{}) },
	} {
		t.Run(name, func(t *testing.T) {
			r := change(decodeRecords(t, raw))
			if f := r[len(r)-1].GetFooter(); f != nil {
				f.Records = uint64(len(r) - 1)
			}
			file := fileOf(t, encodeRecords(t, r))
			s := New()
			require.ErrorIs(t, s.Restore(bytes.NewReader(file)), ErrSnapshotCorrupt)
			require.Equal(t, New().Stats(), s.Stats())
			_, err := VerifySnapshot(bytes.NewReader(file))
			require.ErrorIs(t, err, ErrSnapshotCorrupt)
		})
	}
}

func deleteRecord(v *trivetpb.SnapshotVersion) {
	v.Deleted, v.CreateRevision, v.Version, v.Value = true, 0, 0, nil
}
