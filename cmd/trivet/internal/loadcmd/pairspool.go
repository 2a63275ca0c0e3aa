package loadcmd

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/atomicfile"
)

// pairSpool keeps pairs in a temporary file, so that a comparison parses its input once, needs no memory for it,
// and is not affected if it changes. Only read is safe for concurrent use.
type pairSpool struct {
	file *os.File
	out  *bufio.Writer
	size int64
}

// spooledNumbers is the number of varints that precede the key and value of a pair.
const spooledNumbers = 8

func newPairSpool() (*pairSpool, error) {
	file, err := atomicfile.CreateUnlinked("", "trivet-load-")
	if err != nil {
		return nil, spoolError(err)
	}
	return &pairSpool{file: file, out: bufio.NewWriterSize(file, 64<<10)}, nil
}

// add appends a pair and returns its offset. The pair can be read after the next flush.
func (s *pairSpool) add(p kvfile.Pair) (offset int64, _ error) {
	written, err := s.out.Write(appendPair(s.out.AvailableBuffer(), p))
	offset, s.size = s.size, s.size+int64(written)
	return offset, spoolError(err)
}

func (s *pairSpool) flush() error { return spoolError(s.out.Flush()) }

// read returns the pair at an offset.
func (s *pairSpool) read(offset int64) (kvfile.Pair, error) {
	b := make([]byte, 512) // most pairs need no second read
	got, err := s.file.ReadAt(b, offset)
	if err != nil && (err != io.EOF || got == 0) {
		return kvfile.Pair{}, spoolError(err)
	}
	if size := spooledSize(b); got < size {
		b = slices.Grow(b[:got], size-got)[:size]
		if _, err := s.file.ReadAt(b[got:], offset+int64(got)); err != nil {
			return kvfile.Pair{}, spoolError(err)
		}
	}
	return decodePair(b), nil
}

// The flags of a spooled pair.
const (
	spooledEvictable = 1 << iota
	spooledRealTime
)

func appendPair(b []byte, p kvfile.Pair) []byte {
	flags := int64(0)
	if p.Evictable {
		flags |= spooledEvictable
	}
	if p.RealTime {
		flags |= spooledRealTime
	}
	for _, n := range [spooledNumbers]int64{
		int64(len(p.Key)), int64(len(p.Value)), int64(p.Line), int64(p.Lease), int64(p.TTL), p.ExpiresAt.Unix(), int64(p.ExpiresAt.Nanosecond()), flags,
	} {
		b = binary.AppendVarint(b, n)
	}
	return append(append(b, p.Key...), p.Value...)
}

// decodeNumbers splits the result of appendPair after its numbers.
func decodeNumbers(b []byte) (n [spooledNumbers]int64, rest []byte) {
	for i := range n {
		value, size := binary.Varint(b)
		n[i], b = value, b[size:]
	}
	return n, b
}

// spooledSize returns the size of the pair that b begins with.
func spooledSize(b []byte) int {
	n, rest := decodeNumbers(b)
	return len(b) - len(rest) + int(n[0]+n[1])
}

// decodePair is the inverse of appendPair. The pair shares the memory of b.
func decodePair(b []byte) kvfile.Pair {
	n, b := decodeNumbers(b)
	return kvfile.Pair{
		Key: b[:n[0]], Value: b[n[0] : n[0]+n[1]], Line: int(n[2]), Lease: uint64(n[3]), TTL: time.Duration(n[4]), ExpiresAt: time.Unix(n[5], n[6]),
		Evictable: n[7]&spooledEvictable != 0, RealTime: n[7]&spooledRealTime != 0,
	}
}

func (s *pairSpool) close() { s.file.Close() }

func spoolError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot keep the rows in a temporary file: %w: set TMPDIR to a writable directory with free space", err)
}
