package listen

import "sync"

// buffer collects short writes. Buffers are pooled, so that an idle connection holds none.
type buffer struct{ b []byte }

// maxPooledBytes keeps a few large responses from making all buffers large.
const maxPooledBytes = 256 << 10

var buffers = sync.Pool{New: func() any { return &buffer{b: make([]byte, 0, 1024)} }}

func takeBuffer() *buffer { return buffers.Get().(*buffer) }

func (b *buffer) release() {
	if cap(b.b) <= maxPooledBytes {
		b.b = b.b[:0]
		buffers.Put(b)
	}
}
