package loadcmd

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"

	"trivet/internal/atomicfile"
	"trivet/internal/fsspace"
)

// maxOptionalBytes limits the temporary space that a load or an export uses only to save time.
const maxOptionalBytes = 1 << 30

// maxOptionalMemoryBytes replaces that limit on a tmpfs, whose free space ignores the memory limit of a container and
// the needs of a member on the same machine.
const maxOptionalMemoryBytes = 8 << 20

// recordHeadBytes is the size of the length that precedes each record.
const recordHeadBytes = 4

// A spool keeps the records that a first pass produces in a temporary file. After a failure it frees the file, and add
// and flush keep returning the error. Only at is safe for concurrent use.
type spool struct {
	file                  *os.File
	out                   *bufio.Writer
	sizeBytes, limitBytes int64
	err                   error
}

func newSpool() *spool {
	s := &spool{limitBytes: math.MaxInt64}
	var err error
	if s.file, err = atomicfile.CreateUnlinked("", "trivet-load-"); s.fail(err) == nil {
		s.out = bufio.NewWriterSize(s.file, 64<<10)
	}
	return s
}

// newOptionalSpool returns a spool for a caller that can read its source again. It also limits the file to a quarter of
// the free space, so that it cannot make other writes to that disk fail.
func newOptionalSpool(maxBytes int64) *spool {
	s := newSpool()
	if isTmpfs(os.TempDir()) {
		maxBytes = min(maxBytes, maxOptionalMemoryBytes)
	}
	if space, err := fsspace.Of(os.TempDir()); s.fail(err) == nil {
		s.limitBytes = min(maxBytes, int64(space.FreeBytes/4))
	}
	return s
}

// fail records err unless it is nil, and returns the spool's first error.
func (s *spool) fail(err error) error {
	if err != nil && s.err == nil {
		s.err = fmt.Errorf("cannot keep the rows in a temporary file: %w: set TMPDIR to a writable directory with free space", err)
		s.close()
	}
	return s.err
}

// add appends a record and returns its offset. The record can be read after the next flush.
func (s *spool) add(record []byte) (offset int64, _ error) {
	if s.err != nil {
		return 0, s.err
	}
	offset = s.sizeBytes
	if s.sizeBytes += int64(recordHeadBytes + len(record)); s.sizeBytes > s.limitBytes {
		return 0, s.fail(errors.New("they exceed its limit"))
	}
	_, _ = s.out.Write(binary.LittleEndian.AppendUint32(s.out.AvailableBuffer(), uint32(len(record)))) // the next write returns the error again
	_, err := s.out.Write(record)
	return offset, s.fail(err)
}

func (s *spool) flush() error {
	if s.err != nil {
		return s.err
	}
	return s.fail(s.out.Flush())
}

// at returns the record at an offset.
func (s *spool) at(offset int64) ([]byte, error) {
	const usualBytes = 512 // most records need no second read
	return readRecord(bufio.NewReaderSize(io.NewSectionReader(s.file, offset, math.MaxInt64-offset), usualBytes), nil)
}

// each calls visit for the records, in order. A record is valid until visit returns.
func (s *spool) each(visit func(record []byte) error) (err error) {
	in := bufio.NewReaderSize(io.NewSectionReader(s.file, 0, s.sizeBytes), 64<<10)
	var record []byte
	for left := s.sizeBytes; left > 0 && err == nil; left -= int64(recordHeadBytes + len(record)) {
		if record, err = readRecord(in, record); err == nil {
			err = visit(record)
		}
	}
	return err
}

// readRecord returns the next record, in buffer if that is large enough.
func readRecord(in *bufio.Reader, buffer []byte) ([]byte, error) {
	head, err := in.Peek(recordHeadBytes)
	if err == nil {
		size := int(binary.LittleEndian.Uint32(head))
		buffer = slices.Grow(buffer[:0], size)[:size]
		_, _ = in.Discard(recordHeadBytes)
		_, err = io.ReadFull(in, buffer)
	}
	if err != nil {
		return nil, fmt.Errorf("reading a temporary file: %w", err)
	}
	return buffer, nil
}

func (s *spool) close() { s.file.Close() } // closing a nil or closed *os.File is harmless
