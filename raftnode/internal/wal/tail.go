package wal

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/hashicorp/raft"
	walsegment "github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"trivet/raftnode/internal/logentry"
)

// settleTail makes the active segment end with its last complete batch, both on disk and in the page
// cache, before raft-wal opens it. It handles four cases that raft-wal's recovery does not:
//
//   - A torn batch. raft-wal trusts the frame headers that it finds, but a value or the remains of an
//     earlier crash can look like frames. Here only batches with a valid checksum count, and everything
//     after the last one is zeroed.
//   - A complete batch that is only in the page cache. The process may have died before the sync, or the
//     sync failed, after which the kernel marks the pages clean (Rebello et al., "Can Applications Recover
//     from fsync Failures?", 2020). raft will acknowledge those entries, so the last batch is rewritten and
//     synced. Earlier batches are durable, because nothing is appended after a failed sync (raftstore/log.go).
//   - Stale batches in a recycled file (reuse.go). They lack this segment's marks.
//   - Corruption. Each batch is synced before the next begins, so only the last can be torn. An invalid
//     batch that is followed by a valid one is therefore corrupt, and the member refuses to start rather
//     than lose acknowledged entries. The later batch is recognized by its mark (marks.go), which stored
//     data cannot forge.
//
// A corrupt last batch is indistinguishable from a torn one, and the leader resends its entries. It is an
// error, though, if no batch remains in a segment that is known to have had one (begun.go).
func settleTail(dir string, info types.SegmentInfo, files types.VFS, marks *batchMarks, begun *begunSegment) error {
	name := walsegment.FileName(info)
	path := filepath.Join(dir, name)
	f, err := files.OpenWriter(dir, name)
	switch {
	case errors.Is(err, fs.ErrNotExist) && begun.is(info.ID):
		return begun.missing(path, fmt.Errorf("log segment %s is missing", path))
	case errors.Is(err, fs.ErrNotExist): // raft-wal will create the file
		return nil
	case err != nil:
		return err
	}
	err = settle(f, info, marks, begun)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		err = fmt.Errorf("log segment %s %w", path, err)
	}
	if errors.Is(err, errEmptied) {
		return begun.missing(path, err)
	}
	return err
}

var errEmptied = errors.New("is empty or corrupt")

// settle is settleTail for an open file. The caller prefixes its error with the file's path.
func settle(f types.WritableFile, info types.SegmentInfo, marks *batchMarks, begun *begunSegment) error {
	var required *segmentMarks
	if info.ID >= marks.required {
		required = new(marks.of(info.ID))
	}
	whole, err := readBatches(f, math.MaxUint64, required)
	if err != nil {
		return fmt.Errorf("cannot be read: %w", err)
	}
	last := info.BaseIndex + whole.entries - 1
	marked := &markedBatches{f: f, marks: marks.of(info.ID)}
	proof := marked.endsAt
	if info.ID < marks.from {
		proof = unmarkedBatch(f, last)
	}
	rest, err := readRemains(f, whole.end, proof)
	if err != nil {
		return fmt.Errorf("cannot be read: %w", err)
	}
	if rest.whole {
		return fmt.Errorf("is corrupt at offset %d, after entry %d: intact entries follow", whole.end, last)
	}
	if whole.entries == 0 && begun.is(info.ID) {
		return errEmptied
	}
	if required != nil {
		// In a recycled file, the rest may be a whole former segment. It need not be zeroed: its batches have
		// other marks, and raft-wal stops at the first zeros.
		rest.end = min(rest.end, max(whole.end+blockBytes, marked.end))
	}
	if err := rewrite(f, whole, rest.end); err != nil {
		return fmt.Errorf("cannot be written: %w", err)
	}
	if whole.entries > 0 { // record the segment now: raft may acknowledge its entries without another append
		if err := begun.note(info.ID); err != nil {
			return fmt.Errorf("cannot be recorded in %w", err)
		}
	}
	return nil
}

// rewrite writes the last batch again, zeroes the file from there up to an offset, and syncs.
func rewrite(f types.WritableFile, b batches, zeros int64) error {
	if last := make([]byte, b.end-b.last); len(last) > 0 {
		if n, err := f.ReadAt(last, b.last); n < len(last) {
			return unexpected(err)
		}
		if _, err := f.WriteAt(last, b.last); err != nil {
			return err
		}
	}
	for at := b.end; at < zeros; at += zeroStep {
		if _, err := f.WriteAt(zeroesAhead[:min(zeroStep, zeros-at)], at); err != nil {
			return err
		}
	}
	return f.Sync()
}

// batches describes the valid batches at the start of a segment file.
type batches struct {
	entries   uint64
	last, end int64 // start and end offsets of the last batch; 0 if there is none
}

// readBatches reads valid batches until it has at least the given number of entries. If marks are required, a
// batch with a wrong mark counts only if the next one's is right, which shows that only the mark is corrupt.
//
// The format of a segment file (raft-wal, segment/format.go): a header of 32 bytes, then frames, each 8 bytes
// of header (type, three bytes of zeros, length or CRC, little endian) and a payload padded to 8 bytes. A
// commit frame has no payload; its CRC-32C covers everything since the previous commit frame. raft-wal ignores
// its three reserved bytes (marks.go).
func readBatches(f io.ReaderAt, entries uint64, required *segmentMarks) (b batches, err error) {
	in := bufio.NewReaderSize(io.NewSectionReader(f, 0, math.MaxInt64), scanBuffer)
	at, crc, count := int64(0), uint32(0), uint64(0)
	begin := int64(0) // start of the current batch
	// take adds the next n bytes to the checksum. It returns false if the file ends first.
	take := func(n int64) (bool, error) {
		for n > 0 {
			p, err := in.Peek(int(min(n, scanBuffer)))
			if err == io.EOF {
				return false, nil
			}
			if err != nil {
				return false, err
			}
			crc = crc32.Update(crc, logentry.Castagnoli, p)
			at, n = at+int64(len(p)), n-int64(len(p))
			if _, err := in.Discard(len(p)); err != nil {
				return false, err
			}
		}
		return true, nil
	}
	ok, err := take(segmentHeader)
	for ok && err == nil && b.entries < entries {
		head, perr := in.Peek(frameHeader)
		if perr != nil {
			if perr != io.EOF {
				err = perr
			}
			break
		}
		size := int64(binary.LittleEndian.Uint32(head[4:]))
		switch {
		case head[0] == frameCommit:
			if uint32(size) != crc {
				return b, nil
			}
			if required == nil || required.marks(head, at) {
				b = batches{entries: count, last: begin, end: at + frameHeader}
			} else if begin != b.end {
				return b, nil
			}
			at += frameHeader
			begin, crc = at, 0
			_, err = in.Discard(frameHeader)
		case head[0] == frameEntry && size <= walsegment.MaxEntrySize, head[0] == frameIndex:
			if head[0] == frameEntry {
				count++
			}
			ok, err = take(frameHeader + (size+7)&^7)
		default:
			ok = false
		}
	}
	return b, err
}

// remains describes the bytes after a segment's last valid batch.
type remains struct {
	end   int64 // only zeros follow this offset
	whole bool  // set if the bytes include a complete batch
}

// readRemains reads a segment file from an offset on, a multiple of 8. It calls proof at each possible
// frame offset, in order, to find a complete batch.
func readRemains(f io.ReaderAt, from int64, proof func(frame []byte, at int64) (bool, error)) (r remains, err error) {
	const chunk = 256 << 10 // must be a multiple of 8, the frame alignment
	read, none := make([]byte, chunk), make([]byte, chunk)
	r.end = from
	for at := from; ; at += chunk {
		n, err := f.ReadAt(read, at)
		if err != nil && err != io.EOF {
			return r, err
		}
		b := read[:n]
		if !bytes.Equal(b, none[:n]) {
			r.end = at + int64(len(bytes.TrimRight(b, "\x00")))
			for i := 0; i+frameHeader <= n && !r.whole; i += 8 {
				var perr error
				if r.whole, perr = proof(b[i:], at+int64(i)); perr != nil {
					return r, perr
				}
			}
		}
		if err == io.EOF {
			return r, nil
		}
	}
}

// markedBatches searches for a valid batch between two marked commit frames.
type markedBatches struct {
	f     io.ReaderAt
	marks segmentMarks
	end   int64 // end of the last marked frame found; 0 before the first
}

// endsAt reports whether a valid batch ends with the frame at this offset. It is a proof function for
// readRemains.
func (m *markedBatches) endsAt(frame []byte, at int64) (bool, error) {
	// Hashing every offset would take millions of hashes, so check only commit frames and whatever precedes an
	// entry frame. The latter finds a commit frame whose type is corrupt.
	if frame[0] != frameCommit && len(frame) > frameHeader && frame[frameHeader] != frameEntry || !m.marks.marks(frame, at) {
		return false, nil
	}
	from := m.end
	if m.end = at + frameHeader; from == 0 {
		return false, nil
	}
	crc, err := checksumOf(m.f, from, at)
	return crc == binary.LittleEndian.Uint32(frame[4:]), err
}

// unmarkedBatch finds a batch after a possible commit frame: consecutive valid entries after last,
// followed by a commit frame with their checksum.
func unmarkedBatch(f io.ReaderAt, last uint64) func(frame []byte, at int64) (bool, error) {
	in := bufio.NewReaderSize(nil, 64<<10)
	return func(frame []byte, at int64) (bool, error) {
		if frame[0] != frameCommit || len(frame) > frameHeader && frame[frameHeader] != frameEntry {
			return false, nil
		}
		from, next := at+frameHeader, uint64(0)
		in.Reset(io.NewSectionReader(f, from, math.MaxInt64-from))
		w := segmentWalk{in: in, file: f, at: from}
		for {
			head, err := in.Peek(frameHeader)
			if err != nil || head[0] != frameEntry {
				if err != nil || head[0] != frameCommit || next == 0 {
					return false, nil
				}
				want := binary.LittleEndian.Uint32(head[4:])
				crc, err := checksumOf(f, from, w.at)
				return crc == want, err
			}
			b, err := w.entry()
			var l raft.Log
			if err != nil || decodeInPlace(b, &l) != nil || l.Index <= last || next > 0 && l.Index != next {
				return false, nil
			}
			if _, err := logentry.Decode(&l); err != nil {
				return false, nil
			}
			next = l.Index + 1
		}
	}
}

// checksumOf returns the CRC-32C of the range [from, to) of a file.
func checksumOf(f io.ReaderAt, from, to int64) (uint32, error) {
	h := crc32.New(logentry.Castagnoli)
	_, err := io.Copy(h, io.NewSectionReader(f, from, to-from))
	return h.Sum32(), err
}
