package store

import (
	"io"
	"slices"
	"strings"
	"weak"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"

	"trivet/store/internal/keyindex"
)

// Snapshots avoid re-encoding unchanged keys. Versions are written in pieces, each a key range in its own zstd
// frame, and an unchanged piece is copied from the previous file. Concatenated frames form one stream (RFC
// 8878, section 3), so the format is the same, and each file is self-contained.
//
// A piece is settled if each of its keys has exactly one record, a live version. Suppose it was written at
// revision r. It is unchanged if its range, in the same state, still has the same number of keys, each with one
// retained version, of revision r or older. Such a version was also its key's newest at r, so it is in the
// piece; versions are immutable; and the count rules out any others. The last reads of keys change without a
// revision, so a piece also records their hash.

// pieceBytes is the uncompressed size at which a piece ends. Pieces under a quarter of that are never copied,
// which prevents fragmentation.
const pieceBytes = 1 << 20

// SnapshotLayout describes the parts of a snapshot file that a later one may copy. It is immutable.
type SnapshotLayout struct {
	// CopiedBytes is the number of bytes copied from the previous file.
	CopiedBytes int64

	// state identifies the state that was written. A restore replaces it, after which revisions are not
	// comparable.
	state    weak.Pointer[state]
	revision uint64
	settled  []piece // sorted by key
}

// piece describes the records of the keys from first to last, inclusive.
type piece struct {
	first, last   string
	keys, records uint64
	lastReads     uint64 // the sum of lastReadHash
	// The location and checksum of its frame in the file.
	offset, size int64
	sum          uint64
}

// WriteSnapshotAfter is like WriteSnapshot, but copies unchanged parts from file, whose layout is
// last. Either may be nil. Unreadable or corrupt parts are encoded again.
func (v *View) WriteSnapshotAfter(w io.Writer, last *SnapshotLayout, file io.ReaderAt) (*SnapshotLayout, error) {
	return v.writePieces(w, last, file, pieceBytes)
}

func (v *View) writePieces(w io.Writer, last *SnapshotLayout, file io.ReaderAt, limit int) (*SnapshotLayout, error) {
	p := &pieceWriter{view: v, limit: limit, layout: &SnapshotLayout{state: weak.Make(v.state), revision: v.stats.Revision}}
	if last == nil || file == nil || last.state != p.layout.state || last.revision > p.layout.revision {
		last = &SnapshotLayout{}
	}
	err := v.writeFile(w, func(enc *zstd.Encoder, to io.Writer) error {
		p.file = frameWriter{w: to, offset: int64(snapshotPreludeBytes), sum: xxhash.New()}
		enc.Reset(&p.file)
		p.enc, p.out.w = enc, enc
		return v.writeAround(&p.out, func() { p.writeVersions(last, file) })
	})
	if err != nil {
		return nil, err
	}
	return p.layout, nil
}

// pieceWriter writes versions in pieces. It records errors in out.err.
type pieceWriter struct {
	view   *View
	limit  int
	layout *SnapshotLayout
	// Records go through out and enc to file.
	out  recordWriter
	enc  *zstd.Encoder
	file frameWriter
	// now is the piece being written.
	now piece
}

// frameWriter tracks the offset, size and checksum of the current frame.
type frameWriter struct {
	w            io.Writer
	offset, size int64
	sum          *xxhash.Digest
}

func (f *frameWriter) Write(b []byte) (int, error) {
	_, _ = f.sum.Write(b)
	f.size += int64(len(b))
	return f.w.Write(b)
}

func (p *pieceWriter) writeVersions(last *SnapshotLayout, file io.ReaderAt) {
	p.endPiece() // ends the frame of the records before the versions
	from := ""
	var frame []byte
	for _, old := range last.settled {
		p.encode(from, old.first)
		if from = old.first; p.out.err != nil || !p.view.unchanged(old, last.revision) {
			continue
		}
		frame = slices.Grow(frame[:0], int(old.size))[:old.size]
		if n, _ := file.ReadAt(frame, old.offset); n == len(frame) && xxhash.Sum64(frame) == old.sum {
			p.copy(old, frame)
			from = old.last + "\x00"
		}
	}
	p.encode(from, "")
	p.endPiece()
}

// unchanged reports whether a settled piece written at the given revision would have the same records now.
func (v *View) unchanged(p piece, revision uint64) bool {
	keys, lastReads, same := uint64(0), uint64(0), true
	v.eachRetained(p.first, p.last+"\x00", func(key string, versions []*keyindex.Version) bool {
		keys++
		lastReads += lastReadHash(key, v.lastRead(key, versions[0]))
		same = len(versions) == 1 && versions[0].Mod <= revision
		return same
	})
	return same && keys == p.keys && lastReads == p.lastReads
}

// encode writes the versions of the keys in [start, end). An empty end means no bound.
func (p *pieceWriter) encode(start, end string) {
	p.view.eachRetained(start, end, func(key string, versions []*keyindex.Version) bool {
		if p.now.keys++; p.now.keys == 1 {
			p.now.first = key
		}
		p.now.last = key
		p.now.records += uint64(len(versions))
		lastRead := p.view.lastRead(key, versions[0])
		p.now.lastReads += lastReadHash(key, lastRead)
		if p.out.writeVersions(key, versions, lastRead); p.out.bytes >= p.limit {
			p.endPiece()
		}
		return p.out.err == nil
	})
}

// endPiece ends the current frame, unless it is empty.
func (p *pieceWriter) endPiece() {
	if p.out.bytes == 0 || p.out.flush() != nil {
		return
	}
	p.out.err = p.enc.Close()
	p.enc.Reset(&p.file)
	// A tombstone is retained together with its predecessor, so a key's only record must be a live version.
	p.endFrame(p.now, p.now.keys > 0 && p.now.records == p.now.keys && p.out.bytes >= p.limit/4)
	p.now, p.out.bytes = piece{}, 0
}

// copy writes a piece's frame from the previous file.
func (p *pieceWriter) copy(old piece, frame []byte) {
	p.endPiece()
	for part := range slices.Chunk(frame, flushBytes) { // small writes, so that the caller can throttle between them
		if p.out.err == nil {
			_, p.out.err = p.file.Write(part)
		}
	}
	p.out.records += old.records
	p.layout.CopiedBytes += old.size
	p.endFrame(old, true)
}

func (p *pieceWriter) endFrame(of piece, settled bool) {
	f := &p.file
	if settled {
		// Clone the keys, which alias the store's memory and would keep their chains and values alive.
		of.first, of.last = strings.Clone(of.first), strings.Clone(of.last)
		of.offset, of.size, of.sum = f.offset, f.size, f.sum.Sum64()
		p.layout.settled = append(p.layout.settled, of)
	}
	f.offset, f.size = f.offset+f.size, 0
	f.sum.Reset()
}
