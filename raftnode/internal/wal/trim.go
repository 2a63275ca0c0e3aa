package wal

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"

	walsegment "github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// trimSealed releases the unused space of segments that were sealed before they were full.
//
// To truncate the end of the log, raft-wal seals the current segment and starts a new one. The sealed file would
// keep its preallocated size until compaction, which an idle cluster may never reach.
//
// Nothing reads past the commit frame that seals a segment, and that frame is synced before wal-meta.db lists the
// segment as sealed. So the file is valid at either length, and needs no sync: if a crash undoes the trim, the
// next Open repeats it. A failure only wastes space.
//
// The caller must exclude DeleteRange, which may hand a file to a new segment.
func (l *Log) trimSealed() {
	for _, s := range l.segments.now() {
		if s.SealTime.IsZero() || s.IndexStart >= uint64(s.SizeLimit) {
			continue
		}
		path := filepath.Join(l.dir, walsegment.FileName(s))
		if err := trimSegment(path, s); err != nil {
			l.logger.Warn("cannot release the unused space of a log segment", "file", path, "error", err)
		}
	}
}

// trimSegment truncates the file of a sealed segment after its index frame and the commit frame that follows.
func trimSegment(path string, s types.SegmentInfo) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	var header [frameHeader]byte
	if _, err := f.ReadAt(header[:], int64(s.IndexStart)-frameHeader); err != nil {
		return unexpected(err)
	}
	indexBytes := int64(binary.LittleEndian.Uint32(header[4:]))
	end := int64(s.IndexStart) + (indexBytes+7)&^7 + frameHeader
	if end >= min(info.Size(), int64(s.SizeLimit)) {
		return nil // already trimmed, or full
	}
	// Neither IndexStart nor the frame's length has been verified, and a wrong one would cut off entries.
	intact, err := readBatches(io.NewSectionReader(f, 0, end), math.MaxUint64, nil)
	if err != nil {
		return err
	}
	if header[0] != frameIndex || intact.end != end {
		return errors.New("the segment does not end with an intact index")
	}
	return f.Truncate(end)
}
