package wal

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/hashicorp/raft-wal/types"
)

// batchMarks tell a commit frame, with which each batch of the log ends, from stored bytes
// that look like one. A start searches what follows the last whole batch for such frames, to
// tell damage from a crash (tail.go). A value may hold any bytes: eight of them that are
// the number 3, as 64 bits in little endian, are a commit frame of an empty batch.
//
// So three bytes of a commit frame that raft-wal leaves at zero, and never looks at, hold a
// mark, which is made of where the frame is and of a secret of the data folder. Nobody who
// stores a value knows either. The checksum of the batch does not cover its commit frame.
//
// Frames without a mark are of an earlier version, in segments that were begun before the folder
// had a secret. There a batch proves damage by what is in it: entries with checksums of their own,
// behind the last that there is (unmarkedBatch).
type batchMarks struct {
	secret [16]byte
	from   uint64 // the number of the first segment in which all batches are marked
	// required is the number of the first segment that may lie over another one (reuse.go). From there on a batch counts
	// only with its mark. It is math.MaxUint64 if there is none yet.
	required uint64
	meta     types.MetaStore
}

// Where wal-meta.db keeps the secret with from, and required.
var (
	keyBatchSecret   = []byte("TrivetBatchSecret")
	keyMarksRequired = []byte("TrivetMarksRequired")
)

// load reads the secret, or draws one. next is the number of the next segment.
func (m *batchMarks) load(meta types.MetaStore, next uint64) error {
	b, err := meta.GetStable(keyBatchSecret)
	if err != nil {
		return err
	}
	if len(b) != len(m.secret)+8 {
		b = make([]byte, len(m.secret), len(m.secret)+8)
		rand.Read(b) // never fails
		b = binary.BigEndian.AppendUint64(b, next)
		if err := meta.SetStable(keyBatchSecret, b); err != nil {
			return err
		}
	}
	m.from = binary.BigEndian.Uint64(b[copy(m.secret[:], b):])
	m.meta, m.required = meta, math.MaxUint64
	if b, err = meta.GetStable(keyMarksRequired); len(b) == 8 {
		m.required = binary.BigEndian.Uint64(b)
	}
	return err
}

// requireFrom writes down that batches need their marks from a segment on, unless that is known.
func (m *batchMarks) requireFrom(segment uint64) error {
	if segment >= m.required {
		return nil
	}
	if err := m.meta.SetStable(keyMarksRequired, binary.BigEndian.AppendUint64(nil, segment)); err != nil {
		return err
	}
	m.required = segment
	return nil
}

// segmentMarks makes the marks of one segment: the secret, and the segment's number.
type segmentMarks [24]byte

func (m *batchMarks) of(segment uint64) (s segmentMarks) {
	copy(s[:], m.secret[:])
	binary.BigEndian.PutUint64(s[len(m.secret):], segment)
	return s
}

// at is the mark of a commit frame at an offset of the segment; never zeros.
func (s segmentMarks) at(offset int64) [3]byte {
	var b [len(s) + 8]byte
	copy(b[:], s[:])
	binary.BigEndian.PutUint64(b[len(s):], uint64(offset))
	sum := sha256.Sum256(b[:])
	return [3]byte{sum[0] | 1, sum[1], sum[2]}
}

// marks says whether a commit frame at an offset has its mark.
func (s segmentMarks) marks(frame []byte, offset int64) bool {
	return [3]byte(frame[1:4]) == s.at(offset)
}

// markedFiles are segment files whose batches are marked as they are written.
type markedFiles struct {
	types.VFS
	marks *batchMarks
}

func (v markedFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := v.VFS.Create(dir, name, size)
	return v.open(name, f, err)
}

func (v markedFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := v.VFS.OpenWriter(dir, name)
	return v.open(name, f, err)
}

func (v markedFiles) open(name string, f types.WritableFile, err error) (types.WritableFile, error) {
	if err != nil {
		return nil, err
	}
	_, number, err := segmentNumbers(name)
	if err != nil {
		f.Close()
		return nil, err
	}
	return markedFile{f, v.marks.of(number)}, nil
}

// segmentNumbers reads from the name of a segment file its first index, and its number among
// all segments ever made.
func segmentNumbers(name string) (first, number uint64, err error) {
	if _, err := fmt.Sscanf(name, "%020d-%016x.wal", &first, &number); err != nil {
		return 0, 0, fmt.Errorf("%s is not a log segment", name)
	}
	return first, number, nil
}

type markedFile struct {
	types.WritableFile
	marks segmentMarks
}

// WriteAt writes a batch, which ends with its commit frame, or zeros. It writes the mark into
// b, which raft-wal does not read again.
func (f markedFile) WriteAt(b []byte, at int64) (int, error) {
	if end := len(b) - frameHeader; end >= 0 && b[end] == frameCommit {
		mark := f.marks.at(at + int64(end))
		copy(b[end+1:], mark[:])
	}
	return f.WritableFile.WriteAt(b, at)
}
