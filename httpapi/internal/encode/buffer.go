package encode

import "sync"

const (
	// PieceBytes is how much of a response is buffered before it is sent, if no spare memory is available for
	// more.
	PieceBytes = 16 << 10
	// SpillBytes is how much of a response is buffered before it is sent, if memory allows. A response that is
	// sent whole has a Content-Length; any other is sent in chunks.
	SpillBytes = 64 << 10
	// RangesBytes replaces SpillBytes for batches that read ranges in parts, which the Go client
	// sends for many of its callers at once. Each write wakes the reader. With this size, sixteen
	// parts of about a hundred items go out in one write.
	RangesBytes = 512 << 10
)

// itemFramingBytes is an upper bound on the encoded size of an item apart from its key and value.
const itemFramingBytes = 256

// Buffer is a byte slice that is reused. long is set if it belongs to longBuffers.
type Buffer struct {
	B    []byte
	long bool
}

var buffers = sync.Pool{New: func() any { return &Buffer{B: make([]byte, 0, 1024)} }}

// maxKeptBytes is the largest buffer that is reused. Otherwise a few large responses would make all
// buffers permanently large.
const maxKeptBytes = 256 << 10

// longBuffers holds the buffers of responses of up to RangesBytes. They have their own pool, so that
// a watch, which keeps its buffer for long, never holds a large one. maxKeptLongBytes is the
// largest that is reused; append may have doubled it.
var longBuffers = sync.Pool{New: func() any { return &Buffer{B: make([]byte, 0, SpillBytes), long: true} }}

const maxKeptLongBytes = 2 * RangesBytes

// TakeBuffer returns an empty buffer.
func TakeBuffer() *Buffer { return buffers.Get().(*Buffer) }

// TakeLongBuffer returns an empty buffer for up to RangesBytes.
func TakeLongBuffer() *Buffer { return longBuffers.Get().(*Buffer) }

// Release returns the buffer to its pool. It must not be used afterwards.
func (b *Buffer) Release() {
	pool, most := &buffers, maxKeptBytes
	if b.long {
		pool, most = &longBuffers, maxKeptLongBytes
	}
	if cap(b.B) > most {
		return
	}
	b.B = b.B[:0]
	pool.Put(b)
}
