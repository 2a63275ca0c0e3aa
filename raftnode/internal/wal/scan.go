package wal

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	walsegment "github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// Scan calls visit for the entries from first to last, in order, and fails if one is missing. An entry's Data
// and Extensions are valid until visit returns. Scan must be called before any write to the log.
//
// It reads segments in large blocks, avoiding raft-wal's two reads, allocation and copy per entry. In a sealed
// segment, it also checks each entry's offset against the segment's index.
func (l *Log) Scan(first, last uint64, visit func(*raft.Log) error) error {
	in := bufio.NewReaderSize(nil, scanBuffer)
	next := first
	for _, s := range l.segments.now() {
		if to := min(last, lastOf(s)); s.MinIndex <= next && next <= to {
			if err := l.scanSegment(in, s, next, to, visit); err != nil {
				return err
			}
			next = to + 1
		}
	}
	if next <= last {
		return fmt.Errorf("log entry %d in %s: not found in any segment", next, l.dir)
	}
	return nil
}

const (
	// scanBuffer is the read size. Most entries fit, because group commit fills them up to 256 KiB.
	scanBuffer = 1 << 20

	// The sizes of a segment file's header and of a frame's header.
	segmentHeader, frameHeader = 32, 8
)

// Frame types (raft-wal, segment/format.go).
const (
	frameEntry = 1 + iota
	frameIndex
	frameCommit
)

// lastOf returns the highest index that a segment may hold.
func lastOf(s types.SegmentInfo) uint64 {
	if s.SealTime.IsZero() {
		return math.MaxUint64
	}
	return s.MaxIndex
}

func (l *Log) scanSegment(in *bufio.Reader, s types.SegmentInfo, first, last uint64, visit func(*raft.Log) error) error {
	name := walsegment.FileName(s)
	f, err := l.files.OpenReader(l.dir, name)
	if err != nil {
		return fmt.Errorf("log entry %d in %s: %w", first, l.dir, err)
	}
	defer f.Close()
	w := segmentWalk{in: in, file: f, next: s.BaseIndex, at: segmentHeader}
	if !s.SealTime.IsZero() {
		// Seek to the first entry. Earlier ones are deleted, so their corruption does not matter.
		if w.index, err = readSegmentIndex(f, s, first, last); err != nil {
			return fmt.Errorf("index of log segment %s: %w", filepath.Join(l.dir, name), err)
		}
		w.next, w.at = first, int64(binary.LittleEndian.Uint32(w.index))
	}
	in.Reset(io.NewSectionReader(f, w.at, math.MaxInt64-w.at))
	var entry raft.Log
	for w.next <= last {
		index := w.next
		b, err := w.entry()
		if err == nil && index >= first {
			err = decodeInPlace(b, &entry)
		}
		if err != nil {
			return fmt.Errorf("log entry %d in %s: %w", index, l.dir, err)
		}
		if index < first {
			continue
		}
		if err := visit(&entry); err != nil {
			return err
		}
	}
	return nil
}

// readSegmentIndex reads the 4-byte offsets of entries first to last from a sealed segment's index.
func readSegmentIndex(f io.ReaderAt, s types.SegmentInfo, first, last uint64) ([]byte, error) {
	b := make([]byte, 4*(last-first+1))
	_, err := f.ReadAt(b, int64(s.IndexStart+4*(first-s.BaseIndex)))
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}

// segmentWalk iterates over the frames of a segment file.
type segmentWalk struct {
	in    *bufio.Reader
	file  io.ReaderAt
	next  uint64 // index of the next entry
	at    int64  // file offset of the next byte that in returns
	index []byte // the offsets of the entries from next on; nil if the segment has no index
	large []byte // holds an entry that exceeds in's buffer
}

// entry returns the next encoded entry, which is valid until the next call.
func (w *segmentWalk) entry() ([]byte, error) {
	for {
		head, err := w.in.Peek(frameHeader)
		if err != nil {
			return nil, unexpected(err)
		}
		size := int(binary.LittleEndian.Uint32(head[4:]))
		switch head[0] {
		case frameCommit:
			if err := w.skip(frameHeader); err != nil {
				return nil, err
			}
			continue
		case frameEntry:
		default:
			return nil, fmt.Errorf("unexpected frame type %d", head[0])
		}
		switch {
		case size > walsegment.MaxEntrySize:
			return nil, fmt.Errorf("its frame has %d bytes", size)
		case w.index != nil && int64(binary.LittleEndian.Uint32(w.index)) != w.at:
			return nil, fmt.Errorf("is at offset %d of its segment, but the index has %d", w.at, binary.LittleEndian.Uint32(w.index))
		}
		w.next++
		if w.index != nil {
			w.index = w.index[4:]
		}
		return w.payload(size)
	}
}

// payload returns the current frame's payload, and advances past it. The bytes are valid until the next read.
func (w *segmentWalk) payload(size int) ([]byte, error) {
	padded := frameHeader + (size+7)&^7
	if padded > w.in.Size() {
		if cap(w.large) < size {
			w.large = make([]byte, size)
		}
		if _, err := w.file.ReadAt(w.large[:size], w.at+frameHeader); err != nil {
			return nil, unexpected(err)
		}
		return w.large[:size], w.skip(padded)
	}
	b, err := w.in.Peek(padded)
	if err != nil {
		return nil, unexpected(err)
	}
	return b[frameHeader : frameHeader+size], w.skip(padded)
}

func (w *segmentWalk) skip(n int) error {
	w.at += int64(n)
	_, err := w.in.Discard(n)
	return unexpected(err)
}

// unexpected converts io.EOF to io.ErrUnexpectedEOF.
func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

var errEntryShort = errors.New("is truncated")

// decodeInPlace is raft-wal's BinaryCodec.Decode, except that Data and Extensions alias b.
func decodeInPlace(b []byte, l *raft.Log) error {
	var numbers [3]uint64
	for i := range numbers {
		n, size := binary.Uvarint(b)
		if size <= 0 {
			return errEntryShort
		}
		numbers[i], b = n, b[size:]
	}
	*l = raft.Log{Index: numbers[0], Term: numbers[1], Type: raft.LogType(numbers[2])}
	for _, field := range []*[]byte{&l.Data, &l.Extensions} {
		n, size := binary.Uvarint(b)
		if size <= 0 || n > uint64(len(b)-size) {
			return errEntryShort
		}
		b = b[size:]
		if n > 0 {
			*field = b[:n:n]
		}
		b = b[n:]
	}
	var t time.Time
	if err := t.UnmarshalBinary(b); err != nil {
		return err
	}
	l.AppendedAt = t
	return nil
}
