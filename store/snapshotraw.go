package store

import (
	"io"
	"slices"

	"github.com/klauspost/compress"
	"github.com/klauspost/compress/zstd"
)

// Values that are encrypted, random or compressed already do not shrink, and to try takes more than half of a snapshot's time. So such
// pieces are written as they are, in frames of zstd all the same, which every release reads.
//
// A raw piece may be copied for as long as the process lives, so two things must say that it would not shrink. The pieces right before it did
// not: that tells noise from copies of noise. And a sample of each of its blocks looks random: that finds text which follows noise.

// effort says what is worth compressing.
type effort struct {
	// A piece has hardly shrunk if compression saved less than one part in worthPart.
	worthPart int64
	// A sample looks random with randomBits of entropy in a byte. Base64 has 6, and most other text less.
	randomBits int
}

var (
	thorough = effort{worthPart: 6, randomBits: 7}
	// hasty also leaves short random values as they are, of whose records only the keys shrink.
	hasty = effort{worthPart: 2, randomBits: 6}
)

const (
	// maxRawRun is the most pieces in a row that are not tried.
	maxRawRun = 15
	// A sample is sampleSpans spans of spanBytes.
	sampleSpans, spanBytes = 128, 16
)

// pieceCoder writes the frames of pieces to a file, compressed or raw. Runs of raw pieces are 1, 3, 7 and then maxRawRun long, each after one more
// piece that was tried and hardly shrank.
type pieceCoder struct {
	effort
	file *frameWriter
	enc  *zstd.Encoder
	raw  rawFrames
	// isRaw says that all of the present piece is raw so far.
	isRaw bool
	// left is how many more pieces the present run has, nextRun the length of the next.
	left, nextRun int
}

func newPieceCoder(enc *zstd.Encoder, file *frameWriter, e effort) *pieceCoder {
	enc.Reset(file)
	return &pieceCoder{effort: e, file: file, enc: enc, raw: rawFrames{w: file}}
}

// begin begins a piece of versions. What is written without it is compressed.
func (c *pieceCoder) begin() {
	if c.isRaw = c.left > 0; c.isRaw {
		c.left--
	}
}

// Write adds records to the piece. From the first that do not look random on, it is compressed.
func (c *pieceCoder) Write(records []byte) (int, error) {
	if c.isRaw && !c.looksRandom(records) {
		c.isRaw = false
		if err := c.raw.Close(); err != nil {
			return 0, err
		}
	}
	if c.isRaw {
		return c.raw.Write(records)
	}
	return c.enc.Write(records)
}

// end ends a piece of so many bytes of records.
func (c *pieceCoder) end(bytes int64) error {
	if c.isRaw {
		c.isRaw = false
		return c.raw.Close()
	}
	err := c.enc.Close()
	c.enc.Reset(c.file)
	if bytes-c.file.size >= bytes/c.worthPart {
		c.forget()
	} else {
		c.left, c.nextRun = c.nextRun, min(2*c.nextRun+1, maxRawRun)
	}
	return err
}

// forget is for when the pieces so far say nothing about the next one.
func (c *pieceCoder) forget() { c.left, c.nextRun = 0, 0 }

// looksRandom reports whether all values of a byte are about as frequent in a sample.
func (e effort) looksRandom(b []byte) bool {
	if len(b) > sampleSpans*spanBytes {
		sample := make([]byte, 0, sampleSpans*spanBytes)
		for i := range sampleSpans {
			at := i * (len(b) / sampleSpans)
			sample = append(sample, b[at:at+spanBytes]...)
		}
		b = sample
	}
	return compress.ShannonEntropyBits(b) >= e.randomBits*len(b)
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

// Close ends the frame, if one is begun.
func (f *rawFrames) Close() error {
	if !f.begun {
		return nil
	}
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
