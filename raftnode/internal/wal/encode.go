package wal

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/types"
)

// batchEncoder encodes each batch into one reusable buffer. raft-wal grows a new buffer for every entry, which
// accounted for a third of a follower's allocations per put, and its codec cannot be replaced without changing
// the format.
//
// So raft-wal is given the entries without their data (Log.StoreLogs). When it appends those stubs to a segment
// (encodedSegment.Append), they are replaced by the full entries, encoded with raft-wal's own codec. The format
// is unchanged.
//
// # Ownership
//
// The entries belong to raft, and are only read. buf can be reused after each batch, because the segment copies
// the data before writing (segment.Writer.appendFrame) and keeps only offsets. raft-wal retains nothing of the
// stubs.
type batchEncoder struct {
	codec wal.BinaryCodec

	// storing is set while raft-wal stores a batch, so any Append in that time belongs to it. raft stores from
	// one goroutine, so a concurrent batch is a bug.
	storing atomic.Bool
	// The following fields describe the batch being stored.
	batch  []*raft.Log // the full entries; nil if there is no batch, or once it is appended
	bare   []raft.Log  // stubs of the entries, without data
	bares  []*raft.Log
	buf    bytes.Buffer
	record []types.LogEntry // the encoded entries, which alias buf
}

// keptBatchBytes is the largest buffer kept between batches. Group commit fills an entry up to 256 KiB, so
// larger batches are rare.
const keptBatchBytes = 1 << 20

var (
	errOtherBatch = errors.New("raftnode: raft-wal appended unexpected entries")
	errTwoBatches = errors.New("raftnode: concurrent writes to the log")
	errNotEncoded = errors.New("raftnode: raft-wal accepted entries without appending them")
)

// store passes a batch's stubs to raft-wal's store function.
func (e *batchEncoder) store(logs []*raft.Log, store func([]*raft.Log) error) error {
	if !e.storing.CompareAndSwap(false, true) {
		return errTwoBatches
	}
	defer e.storing.Store(false)
	defer e.release()
	e.batch = logs
	for _, l := range logs {
		e.bare = append(e.bare, raft.Log{Index: l.Index, Term: l.Term, Type: l.Type, AppendedAt: l.AppendedAt})
	}
	for i := range e.bare {
		e.bares = append(e.bares, &e.bare[i])
	}
	err := store(e.bares)
	if err == nil && e.batch != nil && len(logs) > 0 {
		return errNotEncoded // the stubs may have been written instead
	}
	return err
}

// release drops the references to the batch.
func (e *batchEncoder) release() {
	clear(e.record)
	e.batch, e.bare, e.bares, e.record = nil, e.bare[:0], e.bares[:0], e.record[:0]
	if e.buf.Reset(); e.buf.Cap() > keptBatchBytes {
		e.buf = bytes.Buffer{}
	}
}

// encode returns the full entries to write in place of the stubs, valid until store returns. It fails if the
// stubs do not match the current batch, and nothing must be written then.
func (e *batchEncoder) encode(bare []types.LogEntry) ([]types.LogEntry, error) {
	logs := e.batch
	e.batch = nil // a batch is appended only once
	if len(bare) != len(logs) {
		return nil, fmt.Errorf("%w: %d, and not %d", errOtherBatch, len(bare), len(logs))
	}
	size := 0
	for _, l := range logs {
		size += len(l.Data) + len(l.Extensions) + 64 // an upper bound for the other fields
	}
	e.buf.Grow(size)
	for i, l := range logs {
		from := e.buf.Len()
		if err := e.codec.Encode(e.bares[i], &e.buf); err != nil {
			return nil, err
		}
		if bare[i].Index != l.Index || !bytes.Equal(bare[i].Data, e.buf.Bytes()[from:]) {
			return nil, fmt.Errorf("%w: found entry %d, expected %d", errOtherBatch, bare[i].Index, l.Index)
		}
		e.buf.Truncate(from)
		if err := e.codec.Encode(l, &e.buf); err != nil {
			return nil, err
		}
		// Only the length is final, because buf may be reallocated. Data is resliced below.
		e.record = append(e.record, types.LogEntry{Index: l.Index, Data: e.buf.Bytes()[from:]})
	}
	from := 0
	for i := range e.record {
		to := from + len(e.record[i].Data)
		e.record[i].Data = e.buf.Bytes()[from:to:to]
		from = to
	}
	return e.record, nil
}

// encodedSegment is an active segment that replaces stubs with the full entries.
type encodedSegment struct {
	types.SegmentWriter
	encoder *batchEncoder
}

func (s encodedSegment) Append(bare []types.LogEntry) error {
	entries, err := s.encoder.encode(bare)
	if err != nil {
		return err
	}
	return s.SegmentWriter.Append(entries)
}
