package store

import (
	"bufio"
	"io"

	"github.com/klauspost/compress/zstd"
)

// frameReader reads one zstd frame at a time without decompressing it (RFC 8878, section 3.1).
type frameReader struct {
	in *bufio.Reader
	// left is the number of unread bytes in the frame's header or the current block. last is set if no block
	// follows.
	left           int
	last, checksum bool
}

// next starts the next frame. It returns io.EOF if there is none.
func (f *frameReader) next() error {
	b, err := f.in.Peek(zstd.HeaderMaxSize)
	if len(b) == 0 || err != nil && err != io.EOF {
		return err
	}
	var h zstd.Header
	if err := h.Decode(b); err != nil {
		return err
	}
	f.left, f.last, f.checksum = h.HeaderSize+int(h.SkippableSize), h.Skippable, h.HasCheckSum
	return nil
}

// Read returns io.EOF at the end of the frame.
func (f *frameReader) Read(p []byte) (n int, err error) {
	if f.left == 0 && f.last {
		return 0, io.EOF
	}
	if f.left == 0 {
		err = f.startBlock()
	}
	if err == nil {
		n, err = f.in.Read(p[:min(len(p), f.left)])
		f.left -= n
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

func (f *frameReader) startBlock() error {
	const headerBytes, checksumBytes, runLength = 3, 4, 1
	b, err := f.in.Peek(headerBytes)
	if err != nil {
		return err
	}
	header := int(b[0]) | int(b[1])<<8 | int(b[2])<<16
	f.last, f.left = header&1 != 0, headerBytes+header>>3
	if header>>1&3 == runLength {
		f.left = headerBytes + 1
	}
	if f.last && f.checksum {
		f.left += checksumBytes
	}
	return nil
}
