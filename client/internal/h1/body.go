package h1

import (
	"bytes"
	"errors"
	"io"
	"sync"
)

// Body is the request body of one attempt. net/http may keep reading a body after RoundTrip returns, when the
// caller owns the bytes again. Detach prevents that.
type Body struct {
	mu     sync.Mutex
	r      bytes.Reader
	Upload io.Reader // if set, it is read instead of r
	// Watchdog is reset by each read of a body larger than Chunk.
	Watchdog Watchdog
}

// NewBody returns a Body that reads data. net/http cannot rewind it, and so never resends its request
// automatically.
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

// Detach drops the references to the data. Later reads return io.EOF.
func (b *Body) Detach() {
	b.mu.Lock()
	b.r.Reset(nil)
	b.Upload = nil
	b.mu.Unlock()
}

// bufferPool holds buffers for responses that are decoded immediately and not retained.
var bufferPool = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// maxPooledBuffer is the capacity of the largest buffer that is reused.
const maxPooledBuffer = 4 << 20

func GetBuffer() *bytes.Buffer { return bufferPool.Get().(*bytes.Buffer) }

func PutBuffer(b *bytes.Buffer) {
	if b.Cap() <= maxPooledBuffer {
		b.Reset()
		bufferPool.Put(b)
	}
}

// ErrTooLarge means that a response exceeds the limit given to ReadAtMost.
var ErrTooLarge = errors.New("response is larger than MaxResponseBytes")

// ReadAtMost reads all of r into buf, and fails with ErrTooLarge beyond limit bytes. size is the declared
// length, or negative if unknown.
func ReadAtMost(buf *bytes.Buffer, r io.Reader, size, limit int64) ([]byte, error) {
	if size > limit {
		return nil, ErrTooLarge
	}
	if size >= 0 {
		// Reserve slightly more than the declared size, so that reaching EOF does not grow the buffer. The size
		// is untrusted, so reserve at most a megabyte.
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
