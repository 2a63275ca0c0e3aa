package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/hashicorp/raft-wal/types"

	"trivet/raftnode/internal/disk"
)

// begunSegment is the newest segment that is known to have a batch on the disk.
//
// raft-wal lists a segment in wal-meta.db before it makes the file. So if a start finds the newest file gone or empty, raft-wal takes
// that for a crash in between, and goes on without it. If somebody has removed the file, the member would forget what it had
// acknowledged, and could elect a leader that lacks it. So wal-meta.db also gets the number of a segment, once its first batch and the
// file's name are synced, and before that batch is acknowledged. That is one more write of wal-meta.db for each segment.
//
// Earlier versions ignore the number. A segment that one of them has begun is noted by the next start.
//
// It is used while the log is opened, and then only by appends, which raft-wal makes one at a time.
type begunSegment struct {
	meta  types.MetaStore
	path  string // of meta's file, for errors
	known bool
	id    uint64
	// tolerant lets the log open without the segment's entries. lost then says that they are gone, and lostPath is their file.
	tolerant bool
	lost     error
	lostPath string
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

// missing returns the error for a segment without a batch that has had one, at path. It is nil if the loss is tolerated.
func (b *begunSegment) missing(path string, why error) error {
	if b.tolerant {
		b.lost, b.lostPath = why, path
		return nil
	}
	return why
}

// note writes down that a segment has a synced batch, unless that is known.
func (b *begunSegment) note(id uint64) error {
	if b.is(id) {
		return nil
	}
	if err := b.meta.SetStable(keyBegunSegment, binary.BigEndian.AppendUint64(nil, id)); err != nil {
		return fmt.Errorf("%s: %w", b.path, err)
	}
	b.known, b.id = true, id
	return nil
}

// Lost returns the reason why OpenToRecover could not read the latest segment, or nil. Such a log is read-only, and the
// segment's file is left unchanged.
func (l *Log) Lost() error { return l.begun.lost }

// AcceptLoss lets the next Open proceed without the lost segment. The file is kept with the suffix
// ".damaged".
func (l *Log) AcceptLoss() error {
	if l.begun.lost == nil {
		return nil
	}
	if err := os.Rename(l.begun.lostPath, l.begun.lostPath+".damaged"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := disk.SyncDir(l.dir); err != nil { // under its old name, the next Open would write over it
		return err
	}
	if err := l.Set(keyBegunSegment, nil); err != nil {
		return fmt.Errorf("%s: %w", l.begun.path, err)
	}
	return nil
}

// lostSegment stands in for the segment that is lost, so that raft-wal neither makes its file nor writes to it.
type lostSegment struct{ why error }

func (s lostSegment) Append([]types.LogEntry) error            { return s.why }
func (s lostSegment) ForceSeal() (uint64, error)               { return 0, s.why }
func (lostSegment) Sealed() (bool, uint64, error)              { return false, 0, nil }
func (lostSegment) LastIndex() uint64                          { return 0 }
func (lostSegment) GetLog(uint64) (*types.PooledBuffer, error) { return nil, types.ErrNotFound }
func (lostSegment) Close() error                               { return nil }

// recordedSegment is a segment that is written to, and is noted as begun.
type recordedSegment struct {
	types.SegmentWriter
	id    uint64
	begun *begunSegment
}

// Append returns once the batch is synced.
func (s recordedSegment) Append(entries []types.LogEntry) error {
	if err := s.SegmentWriter.Append(entries); err != nil || len(entries) == 0 {
		return err
	}
	return s.begun.note(s.id)
}
