package wal

import (
	"errors"
	"io"
)

// Direct I/O
//
// A buffered write copies the batch into the page cache, and then blocks a thread in fdatasync. That thread
// keeps its Go processor until the runtime's monitor notices and retakes it. A member often has only one or two
// processors (cmd/trivet/internal/hosttune/processors.go), so other work, such as reads, waits meanwhile.
//
// Where supported (directio_linux.go), a batch is instead written from a private buffer (O_DIRECT) and synced
// by the same request (RWF_DSYNC). Only a goroutine waits, as for network I/O.
//
// Direct writes cover whole blocks, and the file format is unchanged. So the block in which a batch begins is
// rewritten with the same leading bytes, which a torn write cannot alter.

// blockBytes satisfies the alignment that disks require of a direct write's offset, length and buffer.
const blockBytes = 4096

// directFile is a file whose writes bypass the page cache. It is not safe for concurrent use.
type directFile interface {
	// write writes the concatenated parts at offset at, padded with zeros up to end. Both offsets must be
	// multiples of blockBytes. On success, the data is as durable as after fdatasync. After an error, any part
	// of it may have been written. After errNoDirectIO, the caller should repeat the write with buffered I/O.
	write(at, end int64, parts ...[]byte) error
	io.Closer
}

// direct opens files for direct writes.
type direct interface {
	// open opens an existing file. It may return errNoDirectIO.
	open(path string) (directFile, error)
	io.Closer
}

// errNoDirectIO means that the kernel or file system does not support durable direct writes, or is not known to
// implement them correctly.
var errNoDirectIO = errors.New("durable direct I/O is not available")

// blocks adapts unaligned batches to the whole-block writes of a directFile.
type blocks struct {
	directFile
	was io.ReaderAt // the same file, for reading the partial block in which a batch begins

	// last holds the partial block that ends at offset end, where the previous batch ended. end is 0 before the
	// first batch.
	last []byte
	end  int64
}

// writeAt writes a batch, padded with zeros to the end of its last block, or up to the aligned offset zeros if
// that is further. Errors are those of directFile.write.
func (f *blocks) writeAt(b []byte, at, zeros int64) error {
	start := at - at%blockBytes
	if at != f.end { // the partial block is not cached, as for the first batch after a start
		last := make([]byte, at-start, blockBytes)
		if _, err := io.ReadFull(io.NewSectionReader(f.was, start, at-start), last); err != nil {
			return err
		}
		f.last, f.end = last, at
	}
	end := at + int64(len(b))
	stop := (end + blockBytes - 1) / blockBytes * blockBytes
	if err := f.write(start, max(stop, zeros), f.last, b); err != nil {
		return err // last and end are unchanged, because a retry starts at the same offset
	}
	if in := int(end % blockBytes); in <= len(b) {
		f.last = append(f.last[:0], b[len(b)-in:]...)
	} else { // the batch lies within one block
		f.last = append(f.last, b...)
	}
	f.end = end
	return nil
}
