package h1

import (
	"bytes"
	"errors"
	"io"
	"sync"
)

// Body is the request body of one attempt. net/http may go on reading it after RoundTrip has
// returned, but its bytes belong to the caller. Detach prevents that.
type Body struct {
	mu     sync.Mutex
	r      bytes.Reader
	Upload io.Reader // if set, it is read instead of r
	// Watchdog is told of the progress of a long body.
	Watchdog Watchdog
}

// NewBody returns a body with this data. net/http can rewind some types of bodies, and repeats
// their requests by itself; Body is none of them.
func NewBody(data []byte) *Body {
	b := &Body{}
	b.r.Reset(data)
	return b
}

func (b *Body) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.Upload != nil {
		return b.Upload.Read(p)
	}
	if b.r.Size() > Chunk {
		b.Watchdog.moved()
	}
	return b.r.Read(p)
}

func (b *Body) Close() error { return nil }

// Detach takes the data away: a later Read finds none.
func (b *Body) Detach() {
	b.mu.Lock()
	b.r.Reset(nil)
	b.Upload = nil
	b.mu.Unlock()
}

// bufferPool has buffers for answers that are decoded at once and not kept.
var bufferPool = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// maxPooledBuffer is the largest buffer that is used again.
const maxPooledBuffer = 4 << 20

func GetBuffer() *bytes.Buffer { return bufferPool.Get().(*bytes.Buffer) }

func PutBuffer(b *bytes.Buffer) {
	if b.Cap() <= maxPooledBuffer {
		b.Reset()
		bufferPool.Put(b)
	}
}

// ErrTooLarge: the answer is larger than the limit of ReadAtMost.
var ErrTooLarge = errors.New("response is larger than MaxResponseBytes")

// ReadAtMost reads r to its end, into buf, and fails with ErrTooLarge after limit bytes. size is
// the announced size; negative if it is not known.
func ReadAtMost(buf *bytes.Buffer, r io.Reader, size, limit int64) ([]byte, error) {
	if size > limit {
		return nil, ErrTooLarge
	}
	if size >= 0 {
		// Room for a little more than the announced size, so that the buffer need not grow to find
		// the end. But do not trust that size: at first there is at most a megabyte.
		buf.Grow(int(min(size+bytes.MinRead, 1<<20)))
	}
	if _, err := buf.ReadFrom(io.LimitReader(r, limit+1)); err != nil {
		return nil, err
	}
	if int64(buf.Len()) > limit {
		return nil, ErrTooLarge
	}
	return buf.Bytes(), nil
}
