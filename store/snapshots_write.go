package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"runtime"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
)

// The snapshot file:
//
//	0         8          12                        end-8       end
//	+---------+----------+-------------------------+-----------+
//	|TRIVETSN | format   | zstd: records           | checksum  |
//	+---------+----------+-------------------------+-----------+
//
// format is a uint32 and checksum a uint64, little endian. The checksum is the xxhash64 of everything before
// it. CRC-32C would catch every short burst, but misses one in 2^32 other errors, where xxhash64 misses one in
// 2^64. Neither detects tampering, but a user who may restore a snapshot can already write any data. zstd's own
// checksum is off. The records may span several zstd frames (snapshots_pieces.go); earlier releases also wrote
// raw blocks.
//
// A record is a SnapshotRecord, preceded by its length as a uvarint. The order is:
//
//   - one SnapshotHeader;
//   - the SnapshotIndexes, by name;
//   - the SnapshotQuotas, by prefix: first those of totals, and then those for each child, each with its overrides;
//   - the SnapshotStales, by key;
//   - the SnapshotLeases, by ID;
//   - the SnapshotVersions, by key and then oldest first. Each key has its version at the compact revision C,
//     if it existed then, and all later ones. That suffices to read every revision from C on, and to rebuild
//     the history. Compacted versions that are still in memory are omitted, so equal states have equal records;
//   - the SnapshotClocks, oldest first, with the commit times of the revisions after C;
//   - the SnapshotLocks, by name. A long queue continues in records with the same name and no holder;
//   - the SnapshotPools, by name, each followed by its SnapshotInstances, by token;
//   - the SnapshotSessions, by ID, each followed by its SnapshotAnswers (cached results), by seq;
//   - the SnapshotAnswers of idempotency keys, by deadline, then key;
//   - the SnapshotUploads, one per staged chunk;
//   - the APITokens, by ID;
//   - one SnapshotFooter, which must be last.
//
// Format 1 has no leases, locks, sessions, cached results or uploads, and format 2 no level. The state's
// feature level selects the format (formatOf), so every member can read every other's snapshots.
//
// The format number increases whenever an older reader would misread the file. That includes new records and
// fields, without which it could not restore the whole state.
const (
	snapshotMagic        = "TRIVETSN"
	snapshotPreludeBytes = len(snapshotMagic) + 4
	snapshotTrailerBytes = 8

	// maxRecordBytes limits a record. The largest is a cached result of MaxResultBytes, plus the framing for
	// each operation of the largest txn.
	maxRecordBytes = MaxResultBytes + HardMaxTxnOps*128 + 64<<10
)

var (
	// ErrSnapshotCorrupt means that the file is not a snapshot, or is truncated or altered.
	ErrSnapshotCorrupt = errors.New("store: the snapshot is corrupt")
	// ErrSnapshotVersion means that the file's format or feature level is not supported.
	ErrSnapshotVersion = errors.New("store: the snapshot is of another format version")
)

// BeginsSnapshot reports whether r starts with the snapshot magic number. Use VerifySnapshot to
// check the rest.
func BeginsSnapshot(r io.Reader) bool {
	var begin [len(snapshotMagic)]byte
	_, err := io.ReadFull(r, begin[:])
	return err == nil && string(begin[:]) == snapshotMagic
}

// WriteSnapshot writes the whole state as of when the View was opened, with its retained history,
// whatever revision the View reads at. Entries can be applied meanwhile. The error is w's, ErrDropped, or
// that of a SpoolFile.
func (v *View) WriteSnapshot(w io.Writer) error {
	return v.writeFile(w, func(enc *zstd.Encoder, _ io.Writer) error { return v.writeRecords(enc) })
}

// writeFile writes the prelude, calls records, and then writes the checksum. The callback writes the records to
// enc, which compresses them into file.
func (v *View) writeFile(w io.Writer, records func(enc *zstd.Encoder, file io.Writer) error) error {
	v.mustBeOpen()
	defer runtime.KeepAlive(v)
	sum := xxhash.New()
	file := io.MultiWriter(v.abortOnDrop(w), sum)
	prelude := binary.LittleEndian.AppendUint32([]byte(snapshotMagic), formatOf(v.stats.Settings.Level))
	if _, err := file.Write(prelude); err != nil {
		return fmt.Errorf("store: write snapshot: %w", err)
	}
	// Use one goroutine and the fastest level, to leave CPU for applying entries. Higher levels save little
	// more.
	enc, err := zstd.NewWriter(file,
		zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(1),
		zstd.WithEncoderCRC(false))
	if err != nil {
		return fmt.Errorf("store: write snapshot: %w", err)
	}
	if err := records(enc, file); err != nil {
		_ = enc.Close() // report the first error
		return fmt.Errorf("store: write snapshot: %w", err)
	}
	if err := enc.Close(); err != nil {
		return fmt.Errorf("store: write snapshot: %w", err)
	}
	if _, err := w.Write(binary.LittleEndian.AppendUint64(nil, sum.Sum64())); err != nil {
		return fmt.Errorf("store: write snapshot: %w", err)
	}
	return nil
}

// writeRecords writes the uncompressed records.
func (v *View) writeRecords(w io.Writer) error {
	out := &recordWriter{w: w}
	return v.writeAround(out, func() {
		v.eachRetained("", "", func(key string, versions []*keyindex.Version) bool {
			out.writeVersions(key, versions, v.lastRead(key, versions[0]))
			return out.err == nil
		})
	})
}

// writeAround writes all records except the key versions, and calls versions where those belong.
func (v *View) writeAround(out *recordWriter, versions func()) error {
	out.write(&trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Header{Header: v.snapshotHeader()}})
	v.writeIndexes(out)
	v.writeQuotas(out)
	v.writeChildQuotas(out)
	v.writeStale(out)
	v.writeLeases(out)
	versions()
	first := v.stats.CompactRevision + 1
	for _, run := range v.runs {
		// The first run may start before the retained revisions.
		clock := &trivetpb.SnapshotClock{Revision: max(run.revision, first), ClockMs: run.clockMS}
		out.write(&trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Clock{Clock: clock}})
	}
	v.writeRest(out)
	footer := &trivetpb.SnapshotFooter{Records: out.records}
	out.write(&trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Footer{Footer: footer}})
	return out.flush()
}

func (v *View) snapshotHeader() *trivetpb.SnapshotHeader {
	deletes, known := v.CompactDeletes()
	return &trivetpb.SnapshotHeader{
		Index:           v.stats.Index,
		Revision:        v.stats.Revision,
		CompactRevision: v.stats.CompactRevision,
		ClockMs:         v.stats.ClockMS,
		StateHash:       stateHash(v.sum, v.rest.hash, v.stats),
		Settings: &trivetpb.Settings{
			HistoryMs:        v.stats.Settings.HistoryMS,
			HistoryRevisions: v.stats.Settings.HistoryRevisions,
			QuotaBytes:       v.stats.Settings.QuotaBytes,
			Level:            v.stats.Settings.Level,
			Capacity:         v.stats.Settings.Capacity.Proto(),
		},
		Seed:      v.rest.seed,
		NextId:    v.rest.nextID,
		NextToken: v.rest.nextToken,
		HadTokens: v.rest.apiTokens.Ever(),
		Cluster:   v.rest.lineage.Cluster,
		Ancestors: v.rest.lineage.Ancestors,

		ReadyRevisions: v.rest.readyTimes.revisions,
		ReadyUnixMs:    v.rest.readyTimes.unixMS,

		CompactDeletes:        deletes,
		CompactDeletesUnknown: !known && v.stats.Settings.Level >= levels.CompactDeletes,
	}
}

// eachRetained calls visit for each key in [start, end) that has retained versions, until it returns false. An
// empty end means no bound. The versions are newest first, and their slice is reused.
func (v *View) eachRetained(start, end string, visit func(key string, versions []*keyindex.Version) bool) {
	var versions []*keyindex.Version
	newest := func(c *keyindex.Chain) *keyindex.Version { return c.At(v.stats.Revision) }
	each := func(c *keyindex.Chain, at *keyindex.Version) bool {
		if end != "" && c.Key() >= end {
			return false
		}
		versions = v.retained(at, versions[:0])
		return len(versions) == 0 || visit(c.Key(), versions)
	}
	var keys lookahead
	v.tree.Ascend(start, func(c *keyindex.Chain) bool { return !keys.add(c) || keys.visit(newest, each) })
	keys.visit(newest, each)
}

// retained appends a key's versions that were retained when the View was opened, newest first: those after the
// compact revision, then the one that was live at it. at is the key's newest version at that time. It must not
// read the Prev of a compacted version, which cut may clear at any moment.
func (v *View) retained(at *keyindex.Version, versions []*keyindex.Version) []*keyindex.Version {
	for ; at != nil && at.Mod > v.stats.CompactRevision; at = at.Prev() {
		versions = append(versions, at)
	}
	if at.Live() {
		versions = append(versions, at)
	}
	return versions
}

// fillSnapshotVersion sets every field of m but the last read.
func fillSnapshotVersion(m *trivetpb.SnapshotVersion, key string, v *keyindex.Version) {
	m.Key, m.Value = cast.Bytes(key), nil
	if v.ValueLen() > 0 {
		m.Value = v.Bytes()
	}
	m.CreateRevision, m.ModRevision, m.Version, m.Lease = v.Create(), v.Mod, v.Number(), v.Lease()
	m.Deleted, m.Sub, m.Expired = !v.Live(), v.Sub, v.Expired()
	m.Evictable, m.Evicted = v.Evictable(), v.Evicted()
}

// recordWriter writes length-prefixed records through a buffer. Its first error is sticky.
type recordWriter struct {
	w       io.Writer
	buf     []byte
	records uint64
	bytes   int // encoded size of the records
	err     error
	// version is reused for every version record. It is nil until the first.
	version *trivetpb.SnapshotRecord
}

// flushBytes is the buffer size at which a recordWriter flushes.
const flushBytes = 64 << 10

// writeVersions writes a key's versions oldest first. They are passed newest first, with the key's last read or 0.
func (w *recordWriter) writeVersions(key string, versions []*keyindex.Version, lastRead uint64) {
	if w.version == nil {
		w.version = &trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Version{Version: &trivetpb.SnapshotVersion{}}}
	}
	for _, version := range slices.Backward(versions) {
		fillSnapshotVersion(w.version.GetVersion(), key, version)
		w.version.GetVersion().ReadRevision = lastRead * cast.Bit(version == versions[0])
		w.write(w.version)
	}
}

func (w *recordWriter) write(r *trivetpb.SnapshotRecord) {
	if w.err != nil {
		return
	}
	size := r.SizeVT()
	w.buf = binary.AppendUvarint(w.buf, uint64(size))
	at := len(w.buf)
	w.buf = append(w.buf, make([]byte, size)...) // the compiler optimizes away the temporary slice
	if _, err := r.MarshalToSizedBufferVT(w.buf[at:]); err != nil {
		w.err = err
		return
	}
	w.records++
	w.bytes += size
	if len(w.buf) >= flushBytes {
		_ = w.flush() // the error stays in w.err
	}
}

func (w *recordWriter) writeAll(records iter.Seq[*trivetpb.SnapshotRecord]) {
	for r := range records {
		if w.write(r); w.err != nil {
			return
		}
	}
}

func (w *recordWriter) flush() error {
	if w.err == nil {
		_, w.err = w.w.Write(w.buf)
		w.buf = w.buf[:0]
	}
	return w.err
}

// writeRest writes the records between the clocks and the footer.
func (v *View) writeRest(out *recordWriter) {
	v.writeLocks(out)
	out.writeAll(v.rest.pools.Records)
	out.writeAll(v.rest.sessions.Records)
	if u := v.rest.upload; u != nil {
		for i := 0; i < u.chunkCount() && out.err == nil; i++ {
			c, err := u.chunkAt(i)
			if err != nil {
				out.err = err
				break
			}
			out.write(&trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Upload{Upload: &trivetpb.SnapshotUpload{
				Upload: u.id, Offset: c.offset, Data: c.data, DeadlineMs: u.deadlineMS,
			}}})
		}
	}
	out.writeAll(v.rest.apiTokens.Records)
}
