package store

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"

	"github.com/cespare/xxhash/v2"

	"trivet/store/internal/keyindex"
)

// A snapshot copies unchanged pieces from the previous file (snapshots_pieces.go), and decoding those again would
// cost many times as much as the copy. So the verifier records what each frame added to the reader's running
// totals, and adds the same amounts when the frame recurs in the next snapshot. It identifies frames by their
// content, and does not rely on the writer's layout.
//
// That is exact if the frame's checks depend on nothing that has changed:
//
//   - It holds only versions, none of which has a lease or is after the compact revision.
//   - The level, and the keys that each index and quota covers, are the same (pieceID.context).
//   - There are no stale documents.
//
// The order of keys between frames is checked as usual.

// maxPieceFrameBytes is the most of one frame that is buffered for hashing. A frame of this size or larger is
// always decoded.
const maxPieceFrameBytes = 2 * pieceBytes

type pieceID struct {
	bytes        int
	sum, context uint64
}

// verifiedPiece is the effect of a frame on the reader. It is immutable once it is complete.
type verifiedPiece struct {
	first, last string // the frame's first and last keys
	newestMod   uint64
	added       []uint64 // what the frame adds to each total, in the order of eachTotal
}

type verifiedPieces map[pieceID]*verifiedPiece

// pieceVerifier is the source of a snapshotReader's records, and skips known frames. A key's versions must be in one frame.
type pieceVerifier struct {
	in           *snapshotReader
	known, found verifiedPieces
	frames       frameReader
	buffer       bytes.Buffer
	// decoding is true until the decoder reaches the end of the current frame. While stop is set, Read returns
	// errFrameEnd at the end of a frame instead of starting the next one.
	decoding, stop bool

	// piece is the frame being decoded, with the totals at its start; nil if it cannot be remembered.
	piece *verifiedPiece
	id    pieceID
	// others is the number of records before piece that are not versions.
	others uint64
}

var errFrameEnd = errors.New("the end of a frame")

// skipPieces makes a reader that has read no record yet skip the known pieces. Its SnapshotInfo is then incomplete.
func (in *snapshotReader) skipPieces(known verifiedPieces) *pieceVerifier {
	in.pieces = &pieceVerifier{in: in, known: known, found: verifiedPieces{}, frames: frameReader{in: bufio.NewReader(in.file)}}
	in.in.Reset(in.pieces)
	return in.pieces
}

func (p *pieceVerifier) Read(b []byte) (int, error) {
	for {
		if p.decoding {
			n, err := p.in.zstd.Read(b)
			if err != io.EOF {
				return n, err
			}
			if p.decoding = false; n > 0 {
				return n, nil
			}
		}
		if p.stop {
			return 0, errFrameEnd
		}
		p.piece = nil
		if err := p.bufferFrame(); err != nil {
			return 0, err
		}
		if err := p.decodeFrame(); err != nil {
			return 0, err
		}
	}
}

// bufferFrame reads the next frame, or its first maxPieceFrameBytes.
func (p *pieceVerifier) bufferFrame() error {
	if err := p.frames.next(); err != nil {
		return err
	}
	p.buffer.Reset()
	n, err := p.buffer.ReadFrom(io.LimitReader(&p.frames, flushBytes))
	if n == flushBytes && err == nil {
		p.buffer.Grow(maxPieceFrameBytes) // grow once, because doubling would allocate four times as much
		_, err = p.buffer.ReadFrom(io.LimitReader(&p.frames, maxPieceFrameBytes-flushBytes))
	}
	return err
}

func (p *pieceVerifier) decodeFrame() error {
	p.decoding = true
	return p.in.zstd.Reset(io.MultiReader(&p.buffer, &p.frames))
}

// beforeRecord must be called before each record after the header. At the end of a frame, it records that
// frame's effect if possible, and skips the known frames that follow.
func (p *pieceVerifier) beforeRecord(keys *keyOrder) error {
	if p.in.in.Buffered() > 0 {
		return nil
	}
	p.stop = true
	_, err := p.in.in.Peek(1)
	if p.stop = false; err != errFrameEnd {
		return err
	}
	if err := keys.finishKey(); err != nil {
		return err
	}
	if piece := p.piece; piece != nil && piece.first != "" && p.others == p.in.records-p.in.versions {
		before := piece.added
		p.in.eachTotal(func(total uint64) uint64 {
			before[0], before = total-before[0], before[1:]
			return total
		})
		piece.last, p.found[p.id] = strings.Clone(keys.chain.Key()), piece
	}
	for p.piece = nil; ; {
		if err := p.bufferFrame(); err != nil {
			return err
		}
		if p.buffer.Len() == maxPieceFrameBytes {
			return p.decodeFrame()
		}
		p.id = pieceID{p.buffer.Len(), xxhash.Sum64(p.buffer.Bytes()), p.in.pieceContext()}
		if !p.skip(keys) {
			break
		}
	}
	p.piece, p.others = new(verifiedPiece), p.in.records-p.in.versions
	p.in.eachTotal(func(total uint64) uint64 {
		p.piece.added = append(p.piece.added, total)
		return total
	})
	return p.decodeFrame()
}

// skip applies the recorded effect of the buffered frame instead of decoding it, and reports whether it did. It
// returns false if the frame is unknown or cannot be assumed valid at this position; the caller then decodes
// the frame, which detects any error.
func (p *pieceVerifier) skip(keys *keyOrder) bool {
	in, piece := p.in, p.known[p.id]
	if piece == nil || piece.newestMod > in.header.CompactRevision || in.rest.indexes.hasStale() ||
		keys.chain != nil && piece.first <= keys.chain.Key() || in.enter(sectionVersions) != nil {
		return false
	}
	added := piece.added
	in.eachTotal(func(total uint64) uint64 {
		total, added = total+added[0], added[1:]
		return total
	})
	keys.chain, p.found[p.id] = keys.scratchChain.Set(piece.last), piece
	return true
}

// visit must be called with each version that was decoded.
func (p *pieceVerifier) visit(c *keyindex.Chain, v *keyindex.Version) {
	switch piece := p.piece; {
	case piece == nil:
	case v.Mod > p.in.header.CompactRevision || v.Lease() != 0:
		p.piece = nil
	default:
		if piece.newestMod = max(piece.newestMod, v.Mod); piece.first == "" {
			piece.first = strings.Clone(c.Key())
		}
	}
}

// eachTotal replaces each running total over versions with the result of change. These are the totals that the
// reader checks at the end of the file.
func (in *snapshotReader) eachTotal(change func(uint64) uint64) {
	update := func(totals ...*uint64) {
		for _, total := range totals {
			*total = change(*total)
		}
	}
	update(&in.records, &in.versions, &in.totals.sum)
	for i := range in.foundQuotas {
		update(&in.foundQuotas[i].UsedBytes)
	}
	for _, load := range in.childLoads {
		keys, entries := load.keys.found, load.entries.found
		update(&keys.UsedBytes, &keys.checksum, &entries.UsedBytes, &entries.checksum)
	}
	for i := range in.indexLoads {
		load := &in.indexLoads[i]
		update(&load.kept.count, &load.kept.skipped, &load.kept.bytes, &load.kept.checksum)
		for _, q := range in.foundQuotas {
			if q.Indexes {
				load.foundBytes[q.Prefix] = change(load.foundBytes[q.Prefix])
			}
		}
	}
}

// pieceContext hashes the inputs other than the versions that determine the totals: the level, the indexes and
// the quotas.
func (in *snapshotReader) pieceContext() uint64 {
	return in.mixQuotas(in.mixIndexes(in.settings.Level))
}
