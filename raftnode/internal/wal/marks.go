package wal

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/hashicorp/raft-wal/types"
)

// batchMarks distinguishes the commit frame that ends each batch from stored data that looks like one. At
// startup, the bytes after the last valid batch are searched for commit frames, to tell corruption from a torn
// write (tail.go). But values are arbitrary: the number 3 as a little-endian uint64 is the commit frame of an
// empty batch.
//
// So each commit frame carries a mark, in three bytes that raft-wal leaves zero and never reads. The mark is a
// hash of the frame's position and a per-directory secret, which clients cannot know. The batch's checksum does
// not cover its commit frame.
//
// Segments that were begun before the directory had a secret may have unmarked frames. There a later batch is
// recognized by the checksums and indexes of its entries (unmarkedBatch).
type batchMarks struct {
	secret [16]byte
	from   uint64 // ID of the first segment in which all batches are marked
	// required is the ID of the first segment that may be in a recycled file (reuse.go), or math.MaxUint64.
	// From there on, a batch is valid only with its mark.
	required uint64
	meta     types.MetaStore
}

// Keys in wal-meta.db. keyBatchSecret holds batchMarks.secret and from, and keyMarksRequired holds required.
var (
	keyBatchSecret   = []byte("TrivetBatchSecret")
	keyMarksRequired = []byte("TrivetMarksRequired")
)

// load reads the secret, or generates and stores one. next is the ID of the next segment.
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

// requireFrom durably records that marks are required from a segment on, unless they already are.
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

// segmentMarks computes the marks of one segment. It holds the secret and the segment's ID.
type segmentMarks [24]byte

func (m *batchMarks) of(segment uint64) (s segmentMarks) {
	copy(s[:], m.secret[:])
	binary.BigEndian.PutUint64(s[len(m.secret):], segment)
	return s
}

// at returns the mark of a commit frame at an offset. It is never all zeros.
func (s segmentMarks) at(offset int64) [3]byte {
	var b [len(s) + 8]byte
	copy(b[:], s[:])
	binary.BigEndian.PutUint64(b[len(s):], uint64(offset))
	sum := sha256.Sum256(b[:])
	return [3]byte{sum[0] | 1, sum[1], sum[2]}
}

// marks reports whether the frame at an offset carries the correct mark.
func (s segmentMarks) marks(frame []byte, offset int64) bool {
	return [3]byte(frame[1:4]) == s.at(offset)
}

// markedFiles provides segment files that mark each batch as it is written.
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

// segmentNumbers parses a segment's first index and its ID from its file name.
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

// WriteAt writes either zeros or a batch that ends with its commit frame. It stores the mark in b itself, which
// raft-wal does not read again.
func (f markedFile) WriteAt(b []byte, at int64) (int, error) {
	if end := len(b) - frameHeader; end >= 0 && b[end] == frameCommit {
		mark := f.marks.at(at + int64(end))
		copy(b[end+1:], mark[:])
	}
	return f.WritableFile.WriteAt(b, at)
}
