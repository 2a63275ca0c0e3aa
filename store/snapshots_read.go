package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"

	"github.com/klauspost/compress/zstd"

	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/sessions"
	"trivet/store/internal/validate"
)

// SnapshotInfo describes a verified snapshot file.
type SnapshotInfo struct {
	Header *trivetpb.SnapshotHeader
	// Format is the file's format version.
	Format uint32
	// Keys and Bytes are as in Stats. Versions counts the retained versions of all keys, including tombstones.
	Keys, Bytes, Versions uint64
	// Leases and Answers are as in Stats.
	Leases, Answers uint64
	// FileBytes is the size of the file.
	FileBytes uint64
	// HeapBytes estimates the memory that a restore of the file builds; see Store.HeapBytes.
	HeapBytes uint64

	// dates and tokens are nil if the snapshot has none. They are pointers to keep the type comparable.
	dates  *snapshotDates
	tokens *[]*trivetpb.APIToken
}

// APITokens returns the snapshot's tokens, ordered by ID. Their times refer to Header.ClockMs.
func (info *SnapshotInfo) APITokens() []*trivetpb.APIToken {
	if info.tokens == nil {
		return nil
	}
	return slices.Clone(*info.tokens)
}

// ReadSnapshotHeader reads the header from the start of r. It does not verify the rest of the file.
func ReadSnapshotHeader(r io.Reader) (*trivetpb.SnapshotHeader, error) {
	in, err := openSnapshot(r, Level)
	if err != nil {
		return nil, err
	}
	defer in.close()
	if err := in.readHeader(); err != nil {
		return nil, in.explain(err)
	}
	return in.header, nil
}

// VerifySnapshot reads r to the end with the same checks and errors as Restore, but does not build
// the state. It needs 8 bytes of memory per retained change and per revision, 24 per TTL, and a few hundred
// per other lease, session and idempotency key.
func VerifySnapshot(r io.Reader) (*SnapshotInfo, error) {
	return verifyState(r, Level)
}

// verifyState returns the error that readState would return, or else a description of the file.
func verifyState(r io.Reader, level uint64) (*SnapshotInfo, error) {
	in, err := openSnapshot(r, level)
	if err != nil {
		return nil, err
	}
	in.asState = true
	return in.verify()
}

// verify reads and checks the whole file, and closes the reader.
func (in *snapshotReader) verify() (*SnapshotInfo, error) {
	defer in.close()
	if err := in.readAll(func(*keyindex.Chain, *keyindex.Version) {}); err != nil {
		return nil, in.explain(err)
	}
	var tokens *[]*trivetpb.APIToken
	set := in.rest.apiTokens.Freeze()
	for t := range set.All() {
		if tokens == nil {
			tokens = new([]*trivetpb.APIToken)
		}
		*tokens = append(*tokens, t.APIToken)
	}
	answers, _ := in.rest.sessions.Results()
	return &SnapshotInfo{
		Header:    in.header,
		Format:    in.format,
		Keys:      in.totals.keys,
		Bytes:     in.totals.bytes + in.rest.usage(in.rest.totals), // in.rest has no keys, so it adds only index entries and TTLs
		Versions:  in.versions,
		Leases:    uint64(in.leaseCount()),
		Answers:   answers,
		FileBytes: in.file.bytes,
		HeapBytes: in.heapBytes(),
		tokens:    tokens,
		dates:     in.dates(),
	}, nil
}

// readState builds the state in a snapshot whose feature level is at most level. It returns a complete,
// verified state or an error.
func readState(r io.Reader, level uint64, load *LoadOptions) (*state, error) {
	in, err := openSnapshot(r, level)
	if err != nil {
		return nil, err
	}
	defer in.close()
	in.keep, in.load = keepAll, *load
	st := in.rest
	var last *keyindex.Chain
	var older versionList // keeps superseded versions alive until the history references them
	finishKey := func() {
		if last == nil {
			return
		}
		if st.keys.load(last); last.Newest().Evictable() {
			st.loadEvictable(last, in.lastRead)
		}
	}
	err = in.readAll(func(c *keyindex.Chain, v *keyindex.Version) {
		if c != last {
			finishKey()
			last = c
		}
		if prev := c.Newest(); prev != nil {
			older.add(prev)
		}
		c.Head.Store(v)
	})
	if err != nil {
		st.snapshots.upload.releaseSpool()
		return nil, in.explain(err)
	}
	finishKey()
	st.keys.finishLoad()
	st.keys.loadHistory(in.header, in.order, in.runs)
	runtime.KeepAlive(older)
	st.totals.keys, st.totals.bytes, st.totals.sum = in.totals.keys, in.totals.bytes, in.totals.sum
	st.totals.padding = in.totals.padding
	st.index, st.revision = in.header.Index, in.header.Revision
	st.Settings = in.settings
	in.loadIndexes(st)
	st.loadQueues()
	st.limits.groupLoaded()
	st.leases.loadDatedKeys()
	return st, nil
}

// versionList is an append-only list of versions, in blocks like a changeList.
type versionList struct {
	last  *versionBlock
	taken int // slots used in last
}

type versionBlock struct {
	before *versionBlock
	of     [1023]*keyindex.Version
}

func (l *versionList) add(v *keyindex.Version) {
	if l.last == nil || l.taken == len(l.last.of) {
		l.last, l.taken = &versionBlock{before: l.last}, 0
	}
	l.last.of[l.taken] = v
	l.taken++
}

// snapshotReader reads and validates a snapshot's records. Its own memory is small: maxRecordBytes limits a
// record, and maxWindowBytes the decoder's window. The size of the decoded state is limited only by the bounds
// field.
type snapshotReader struct {
	file *tailReader
	zstd *zstd.Decoder
	in   *bufio.Reader
	buf  []byte
	// pieces skips the frames that were verified in the last snapshot. It is nil unless skipPieces was called.
	pieces *pieceVerifier

	header    *trivetpb.SnapshotHeader
	settings  Settings
	runs      []clockRun
	positions positions   // the history positions of the versions after the compact revision
	order     changeOrder // computed from positions at the end of the file
	totals    totals
	records   uint64
	versions  uint64
	// lastRead belongs to the last live key whose versions are complete, which precedes the one being visited.
	lastRead uint64
	// queues counts the queues that have live keys.
	queues        int
	lastQueueName string

	format uint32
	level  uint64 // the highest accepted feature level
	bounds backupBounds
	// backup is the size of the keys that a RestoreCommit keeps, with their index entries: all but those
	// attached to the lease of a lock or instance.
	backup uint64
	nonKeyReader
}

// maxWindowBytes limits the zstd window, with a wide margin over what the writer uses.
const maxWindowBytes = 32 << 20

// openSnapshot reads the magic number and format. It accepts the formats of feature levels up to level.
func openSnapshot(r io.Reader, level uint64) (*snapshotReader, error) {
	in := &snapshotReader{file: newTailReader(r), level: level, rest: newState()}
	var prelude [snapshotPreludeBytes]byte
	if _, err := io.ReadFull(in.file, prelude[:]); err != nil {
		return nil, in.explain(err)
	}
	if string(prelude[:len(snapshotMagic)]) != snapshotMagic {
		return nil, fmt.Errorf("%w: it does not begin as a snapshot does", ErrSnapshotCorrupt)
	}
	format := binary.LittleEndian.Uint32(prelude[len(snapshotMagic):])
	switch newest := formatOf(level); {
	case format > newest:
		return nil, fmt.Errorf("%w: it is of format %d, and this version of Trivet reads up to %d: a newer one wrote it",
			ErrSnapshotVersion, format, newest)
	case format < 1:
		return nil, fmt.Errorf("%w: there is no format %d", ErrSnapshotVersion, format)
	}
	in.format = format
	dec, err := zstd.NewReader(in.file,
		zstd.WithDecoderConcurrency(1), // starts no goroutines that would need stopping
		zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(maxWindowBytes))
	if err != nil {
		return nil, in.explain(err)
	}
	in.zstd, in.in = dec, bufio.NewReaderSize(dec, 64<<10)
	return in, nil
}

func (in *snapshotReader) close() {
	in.backlog.worker.Wait()
	in.zstd.Close()
}

// explain classifies an error for the caller. Read errors, problems and version errors keep their kind;
// anything else becomes ErrSnapshotCorrupt.
func (in *snapshotReader) explain(err error) error {
	if in.file.err != nil && in.file.err != io.EOF {
		return fmt.Errorf("store: read snapshot: %w", in.file.err)
	}
	var refused *trivetpb.Problem
	if errors.Is(err, ErrSnapshotCorrupt) || errors.Is(err, ErrSnapshotVersion) || errors.As(err, &refused) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrSnapshotCorrupt, err)
}

func corruptf(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrSnapshotCorrupt}, args...)...)
}

// nextBytes returns the next record's bytes, which are valid until the next read.
func (in *snapshotReader) nextBytes() ([]byte, error) {
	// Most records are entirely in the buffer and need no copy. Peek and Discard cannot fail on buffered bytes.
	buffered, _ := in.in.Peek(in.in.Buffered())
	if size, n := binary.Uvarint(buffered); n > 0 && size <= uint64(len(buffered)-n) {
		_, _ = in.in.Discard(n + int(size))
		return buffered[n:][:size], nil
	}
	size, err := binary.ReadUvarint(in.in)
	if err != nil {
		return nil, fmt.Errorf("the length of record %d: %w", in.records, err)
	}
	if size > maxRecordBytes {
		return nil, corruptf("record %d has %d bytes", in.records, size)
	}
	if uint64(cap(in.buf)) < size {
		in.buf = make([]byte, max(size, 4096))
	}
	if _, err := io.ReadFull(in.in, in.buf[:size]); err != nil {
		return nil, fmt.Errorf("record %d: %w", in.records, err)
	}
	return in.buf[:size], nil
}

// next reads the next record into m, replacing all its fields.
func (in *snapshotReader) next(m *trivetpb.SnapshotRecord) error {
	record, err := in.nextBytes()
	if err != nil {
		return err
	}
	// If m already holds a version or lease, clear it in place, so that the decoder reuses the message, its
	// oneof wrapper, and the memory of the key and value. That saves allocations for millions of records. Reset
	// is avoided because it also prepares the messages for reflection.
	switch last := m.Record.(type) {
	case *trivetpb.SnapshotRecord_Version:
		v := last.Version
		*v = trivetpb.SnapshotVersion{Key: v.Key[:0], Value: v.Value[:0]}
		*m = trivetpb.SnapshotRecord{Record: last}
	case *trivetpb.SnapshotRecord_Lease:
		*last.Lease = trivetpb.SnapshotLease{}
		*m = trivetpb.SnapshotRecord{Record: last}
	default:
		m.Reset()
	}
	// A too deeply nested backup is rejected only from the level at which all members do so. Below it, a member
	// may have restored such a backup, so its snapshots must remain readable.
	decode := m.UnmarshalDeep
	if in.bounds.strict {
		decode = m.UnmarshalVT
	}
	if err := decode(record); err != nil {
		return fmt.Errorf("record %d: %w", in.records, err)
	}
	if m.HasUnknown() {
		return corruptf("record %d has a field that is not known", in.records)
	}
	in.records++
	return nil
}

func (in *snapshotReader) readHeader() error {
	m := &trivetpb.SnapshotRecord{}
	if err := in.next(m); err != nil {
		return err
	}
	h := m.GetHeader()
	s := h.GetSettings()
	switch {
	case h == nil:
		return corruptf("the first record is not the header")
	case s == nil || s.HistoryMs == 0 || s.HistoryRevisions == 0:
		return corruptf("the header has no settings")
	case validate.HasUnknown(h) || validate.HasUnknown(s), s.Level < levels.Lineage && (h.Cluster != "" || len(h.Ancestors) > 0),
		s.Capacity != nil && (s.Level < levels.Capacity || validate.HasUnknown(s.Capacity)):
		return corruptf("the header has a field that is not known")
	case h.CompactRevision < 1 || h.CompactRevision > h.Revision:
		return corruptf("compact revision %d and revision %d", h.CompactRevision, h.Revision)
	case max(h.Revision, h.NextToken) > in.maxRevision():
		return corruptf("revision %d and token %d", h.Revision, h.NextToken)
	case in.format < 2 && h.Seed|h.NextId|h.NextToken != 0:
		return corruptf("the header has what format %d has not", in.format)
	case in.format != formatOf(s.Level) && (in.format > 2 || s.Level != 0):
		return corruptf("format %d and level %d", in.format, s.Level)
	case invalidClusterID(h.Cluster), len(h.Ancestors) > maxAncestors, slices.ContainsFunc(h.Ancestors, invalidClusterID):
		return corruptf("the header has an invalid lineage")
	case !validReadyTimes(h):
		return corruptf("the header has invalid times of jobs")
	case (len(h.CompactDeletes) > 0 || h.CompactDeletesUnknown) && s.Level < levels.CompactDeletes, h.HadTokens && s.Level < levels.Tokens:
		return corruptf("the header has what level %d has not", s.Level)
	case s.Level > in.level:
		return fmt.Errorf("%w: its state is of level %d, and this version of Trivet knows up to %d: a newer one wrote it",
			ErrSnapshotVersion, s.Level, in.level)
	}
	in.header = h
	in.settings = Settings{HistoryMS: s.HistoryMs, HistoryRevisions: s.HistoryRevisions, QuotaBytes: s.QuotaBytes, Level: s.Level, Capacity: ledger.CapacityOf(s.Capacity)}
	in.rest.ClockMS, in.rest.Settings = h.ClockMs, in.settings
	in.rest.seed, in.rest.nextID, in.rest.nextToken = h.Seed, h.NextId, h.NextToken
	in.rest.apiTokens.LoadHeader(h)
	in.pools = in.rest.pools.Loader(&in.nonKeyReader)
	in.sessions = in.rest.sessions.Loader(sessions.Keep{SessionResults: in.keep == keepAll, KeyedResults: in.keep != keepLeases})
	in.rest.lineage = &Lineage{h.Cluster, h.Ancestors}
	in.rest.queues.loadHeader(h)
	return nil
}

// maxRevision returns the highest revision and token allowed in a file. No real cluster reaches it, but a
// crafted backup can. The counters must not wrap around afterwards, and clients must be able to represent them.
func (in *snapshotReader) maxRevision() uint64 {
	switch {
	case in.bounds.strict:
		return maxBackupRevision
	case in.keep == keepBackup:
		return math.MaxInt64 // as in the first releases
	}
	// Leave headroom, so that snapshots remain readable after such a backup was restored.
	return math.MaxUint64 / 4 * 3
}

// readAll reads and checks the whole file. It calls visit for each version, in file order, with the chain of
// its key; all versions of a key share one chain. readAll does not set a chain's Head. With keepAll, it links
// each version to its predecessor, which visit must keep alive. With keepLeases, the chain and the version are
// valid only during the call to visit.
func (in *snapshotReader) readAll(visit func(c *keyindex.Chain, v *keyindex.Version)) error {
	if err := in.readHeader(); err != nil {
		return err
	}
	m := &trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Version{Version: &trivetpb.SnapshotVersion{}}}
	keys := keyOrder{in: in}
	for {
		if in.pieces != nil {
			if err := in.pieces.beforeRecord(&keys); err != nil {
				return err
			}
		}
		if err := in.next(m); err != nil {
			return err
		}
		switch r := m.Record.(type) {
		case *trivetpb.SnapshotRecord_Version:
			if err := in.enter(sectionVersions); err != nil {
				return err
			}
			c, v, err := keys.add(r.Version)
			if err != nil {
				return err
			}
			visit(c, v)
		case *trivetpb.SnapshotRecord_Clock:
			if err := in.enter(sectionClocks); err != nil {
				return err
			}
			if err := in.addRun(r.Clock); err != nil {
				return err
			}
		case *trivetpb.SnapshotRecord_Footer:
			if err := keys.finishKey(); err != nil {
				return err
			}
			return in.finish(r.Footer)
		default:
			if err := in.addNonKeyRecord(m); err != nil {
				return err
			}
		}
	}
}

func (in *snapshotReader) addRun(m *trivetpb.SnapshotClock) error {
	run := clockRun{m.Revision, m.ClockMs}
	ok := !validate.HasUnknown(m) && run.revision <= in.header.Revision && run.clockMS <= in.header.ClockMs
	if n := len(in.runs); n == 0 {
		ok = ok && run.revision == in.header.CompactRevision+1
	} else {
		ok = ok && run.revision > in.runs[n-1].revision && run.clockMS > in.runs[n-1].clockMS
	}
	if !ok {
		return corruptf("record %d, a clock: revision %d, %d ms", in.records-1, run.revision, run.clockMS)
	}
	in.runs = append(in.runs, run)
	return nil
}

// finish checks the footer, the absence of trailing data, the checksum, and the invariants that need the whole
// file.
func (in *snapshotReader) finish(footer *trivetpb.SnapshotFooter) error {
	if validate.HasUnknown(footer) || footer.Records != in.records-1 {
		return corruptf("the footer counts %d records, and there are %d", footer.Records, in.records-1)
	}
	if _, err := in.in.ReadByte(); err != io.EOF {
		if err != nil {
			return err
		}
		return corruptf("there is more after the footer")
	}
	if err := in.file.verify(); err != nil {
		return err
	}
	h, err := in.header, error(nil)
	if in.order, err = in.positions.order(h.CompactRevision, h.Revision); err != nil {
		return err
	}
	in.positions = positions{} // frees memory for the next step
	if (len(in.runs) == 0) != (h.Revision == h.CompactRevision) {
		return corruptf("the clocks of the retained revisions are missing")
	}
	if err := in.finishNonKeyRecords(); err != nil {
		return err
	}
	hash := stateHash(in.totals.sum, in.rest.restHash(), Stats{
		Revision:        h.Revision,
		CompactRevision: h.CompactRevision,
		ClockMS:         h.ClockMs,
		Settings:        in.settings,
	})
	if hash != h.StateHash {
		return corruptf("the state's hash is %016x, and the header says %016x", hash, h.StateHash)
	}
	return nil
}
