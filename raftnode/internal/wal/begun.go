package wal

import (
	"encoding/binary"

	"github.com/hashicorp/raft-wal/types"

	"trivet/internal/mutant"
)

// begunSegment is the newest segment that is known to have a batch on the disk.
//
// raft-wal lists a segment in wal-meta.db before it makes the file. So a start that misses the newest file, or finds it empty,
// takes that for a crash in between, and goes on without it. If somebody has removed the file, the member would forget what it had
// acknowledged, and could elect a leader that lacks it. So wal-meta.db also gets the number of a segment once its first batch is
// synced, with the file's name, and before that batch is acknowledged. That is one more write of wal-meta.db for each segment.
//
// Earlier versions ignore the number. The segments that they begin have other ones, and count as not begun.
//
// It is used while the log is opened, and then only by appends, which raft-wal makes one at a time.
type begunSegment struct {
	meta  types.MetaStore
	known bool
	id    uint64
}

var keyBegunSegment = []byte("TrivetBegunSegment")

func (b *begunSegment) load(meta types.MetaStore) error {
	value, err := meta.GetStable(keyBegunSegment)
	if b.meta, b.known = meta, len(value) == 8; b.known {
		b.id = binary.BigEndian.Uint64(value)
	}
	return err
}

func (b *begunSegment) is(id uint64) bool { return b.known && b.id == id }

// note writes down that a segment has a synced batch, unless that is known.
func (b *begunSegment) note(id uint64) error {
	if b.is(id) || mutant.On("no-fsync") {
		return nil
	}
	if err := b.meta.SetStable(keyBegunSegment, binary.BigEndian.AppendUint64(nil, id)); err != nil {
		return err
	}
	b.known, b.id = true, id
	return nil
}

// notedSegment is a segment that is written to, and is noted as begun.
type notedSegment struct {
	types.SegmentWriter
	id    uint64
	begun *begunSegment
}

// Append returns once the batch is synced.
func (s notedSegment) Append(entries []types.LogEntry) error {
	if err := s.SegmentWriter.Append(entries); err != nil || len(entries) == 0 {
		return err
	}
	return s.begun.note(s.id)
}
