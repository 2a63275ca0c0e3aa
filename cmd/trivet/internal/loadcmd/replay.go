package loadcmd

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"

	"trivet/internal/atomicfile"
	"trivet/internal/fsspace"
)

// maxReplayBytes limits the temporary space that a load or an export uses only to save time.
const maxReplayBytes = 1 << 30

// maxReplayMemoryBytes replaces that limit on a tmpfs, whose free space ignores the memory limit of a container and
// the needs of a member on the same machine.
const maxReplayMemoryBytes = 8 << 20

// A replay keeps the records that a first pass produces in a temporary file, so that the second pass need not produce
// them again. It gives up if they do not fit, and the caller must then read its source again. The zero value has given up.
type replay struct {
	file      *os.File
	out       *bufio.Writer
	freeBytes int64
}

// newReplay also limits the file to a quarter of the free space, so that it cannot make other writes to that disk fail.
func newReplay(maxBytes int64) replay {
	space, err := fsspace.Of(os.TempDir())
	if err != nil {
		return replay{}
	}
	if isTmpfs(os.TempDir()) {
		maxBytes = min(maxBytes, maxReplayMemoryBytes)
	}
	file, err := atomicfile.CreateUnlinked("", "trivet-load-")
	if err != nil {
		return replay{}
	}
	return replay{file: file, out: bufio.NewWriterSize(file, 64<<10), freeBytes: min(maxBytes, int64(space.FreeBytes/4))}
}

func (r *replay) add(record []byte) {
	if r.file == nil {
		return
	}
	head, _ := r.out.Write(binary.AppendUvarint(r.out.AvailableBuffer(), uint64(len(record)))) // the next write returns the error again
	_, err := r.out.Write(record)
	if r.freeBytes -= int64(head + len(record)); err != nil || r.freeBytes < 0 {
		r.discard()
	}
}

// rewind ends the first pass, and reports whether each can be called.
func (r *replay) rewind() bool {
	if r.file == nil {
		return false
	}
	err := r.out.Flush()
	if err == nil {
		_, err = r.file.Seek(0, io.SeekStart)
	}
	if err != nil {
		r.discard()
	}
	return err == nil
}

// each calls visit for the records, in order. A record is valid until visit returns.
func (r *replay) each(visit func(record []byte) error) error {
	in := bufio.NewReaderSize(r.file, 64<<10)
	for record := []byte(nil); ; {
		size, err := binary.ReadUvarint(in)
		if err == io.EOF {
			return nil
		} else if err == nil {
			record = slices.Grow(record[:0], int(size))[:size]
			_, err = io.ReadFull(in, record)
		}
		if err != nil {
			return fmt.Errorf("reading a temporary file: %w", err)
		}
		if err := visit(record); err != nil {
			return err
		}
	}
}

// discard gives up, and frees the file.
func (r *replay) discard() {
	r.file.Close() // closing a nil *os.File is harmless
	*r = replay{}
}
