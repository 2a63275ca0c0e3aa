package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/hashicorp/raft-wal/types"

	"trivet/internal/atomicfile"
)

// begunSegment records the newest segment that is known to have a durable batch.
//
// raft-wal lists a segment in wal-meta.db before it creates the file. If the newest file is missing or empty at
// startup, it assumes a crash in between, and continues. But if the file was deleted, the member would forget
// acknowledged entries, and could elect a leader that lacks them. So the segment's ID is also written to
// wal-meta.db, after its first batch and its directory entry are synced, and before that batch is acknowledged.
// This costs one extra write per segment.
//
// Earlier versions ignore the record. A segment that they began is recorded at the next start.
//
// A begunSegment needs no lock: it is updated only while the log is opened and by appends, which raft-wal
// serializes.
type begunSegment struct {
	meta  types.MetaStore
	path  string // path of wal-meta.db, for errors
	known bool
	id    uint64
	// tolerant lets the log open even if the recorded segment's entries are gone. lost is then the reason, and
	// lostPath the segment's file.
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

// missing handles the loss of the recorded segment at path. It returns the given error, or nil if the loss is
// tolerated.
func (b *begunSegment) missing(path string, why error) error {
	if b.tolerant {
		b.lost, b.lostPath = why, path
		return nil
	}
	return why
}

// note durably records that a segment has a synced batch, unless it is already recorded.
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
	if err := atomicfile.SyncDir(l.dir); err != nil { // if a crash undid the rename, the next Open would overwrite the file
		return err
	}
	if err := l.Set(keyBegunSegment, nil); err != nil {
		return fmt.Errorf("%s: %w", l.begun.path, err)
	}
	return nil
}

// lostSegment is a placeholder that keeps raft-wal from creating or writing the lost segment's file.
type lostSegment struct{ why error }

func (s lostSegment) Append([]types.LogEntry) error            { return s.why }
func (s lostSegment) ForceSeal() (uint64, error)               { return 0, s.why }
func (lostSegment) Sealed() (bool, uint64, error)              { return false, 0, nil }
func (lostSegment) LastIndex() uint64                          { return 0 }
func (lostSegment) GetLog(uint64) (*types.PooledBuffer, error) { return nil, types.ErrNotFound }
func (lostSegment) Close() error                               { return nil }

// recordedSegment is an active segment that updates begunSegment after its first batch.
type recordedSegment struct {
	types.SegmentWriter
	id    uint64
	begun *begunSegment
}

// Append writes and syncs a batch, and then records the segment if this was its first.
func (s recordedSegment) Append(entries []types.LogEntry) error {
	if err := s.SegmentWriter.Append(entries); err != nil || len(entries) == 0 {
		return err
	}
	return s.begun.note(s.id)
}
