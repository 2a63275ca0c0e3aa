package store

import (
	"io"
	"slices"
)

// Values that are encrypted, random or compressed already do not shrink, and to try takes more than half of a snapshot's time. So
// after pieces that hardly shrank, the next ones are written as they are. They are frames of zstd all the same, which every release reads.

const (
	// A piece has hardly shrunk if compression saved less than one part in worthPart.
	worthPart = 6
	// maxRawRun is the most pieces in a row that are not tried.
	maxRawRun = 15
)

// rawRuns decides which pieces are not compressed. A run of them is never longer than what has hardly shrunk, or was not tried, right
// before it: 1, 3, 7 and then maxRawRun pieces, each run after one more that was tried. So a few large random values among
// text change nothing.
type rawRuns struct {
	next int // the length of the next run
	left int // of the present one
}

// compressed notes that a piece of so many bytes was compressed to size.
func (r *rawRuns) compressed(bytes, size int64) {
	if bytes-size >= bytes/worthPart {
		r.next = 0
		return
	}
	r.left, r.next = r.next, min(2*r.next+1, maxRawRun)
}

// take reports whether the next piece is to be raw.
func (r *rawRuns) take() bool {
	if r.left == 0 {
		return false
	}
	r.left--
	return true
}

// rawBlockBytes is the most that a block of zstd may have.
const rawBlockBytes = 128 << 10

// rawFrameHeader is zstd's magic number, a descriptor that announces no size, checksum or dictionary, and a window of rawBlockBytes
// (RFC 8878, section 3.1.1.1).
const rawFrameHeader = "\x28\xb5\x2f\xfd" + "\x00" + "\x38"

// rawFrames writes frames of zstd whose blocks are not compressed (RFC 8878, section 3.1.1.2). Package zstd has no level for that.
type rawFrames struct {
	w     io.Writer
	begun bool
	buf   []byte
}

// Write adds to the frame, and begins one if need be.
func (f *rawFrames) Write(p []byte) (n int, err error) {
	for content := range slices.Chunk(p, rawBlockBytes) {
		if err := f.block(content, 0); err != nil {
			return n, err
		}
		n += len(content)
	}
	return n, nil
}

// Close ends the frame.
func (f *rawFrames) Close() error {
	const lastBlock = 1
	err := f.block(nil, lastBlock)
	f.begun = false
	return err
}

// block writes a block in one call, because the caller may pause between two.
func (f *rawFrames) block(content []byte, flags int) error {
	f.buf = f.buf[:0]
	if !f.begun {
		f.buf, f.begun = append(f.buf, rawFrameHeader...), true
	}
	header := len(content)<<3 | flags // the type of a raw block, in bits 1 and 2, is 0
	f.buf = append(append(f.buf, byte(header), byte(header>>8), byte(header>>16)), content...)
	_, err := f.w.Write(f.buf)
	return err
}
