// Package bufpool reuses short-lived buffers, such as request bodies and encoded commands, which
// would otherwise dominate garbage collection.
//
// A buffer's owner returns it once, and only if no reader remains. When in doubt, as after a
// cancellation or panic, leave it to the garbage collector. Tests set Overwrite to detect use after
// Put.
package bufpool

import (
	"math/bits"
	"sync"
)

// Buffers has a sync.Pool for each size class, the powers of two from 64 bytes to Max. The zero value is ready
// and safe for concurrent use.
type Buffers struct {
	sizes [maxBits - minBits + 1]sync.Pool
}

// Buffer is a pooled buffer.
type Buffer struct{ B []byte }

// Sizes up to 256 KiB are pooled. Larger buffers are rare and would pin memory.
const (
	minBits, maxBits = 6, 18
	// Max is the largest size, in bytes, that Get serves from a pool. A buffer that its user has grown is
	// pooled up to twice that capacity.
	Max = 1 << maxBits
)

// Overwrite makes Put overwrite buffers. Tests set it before they start.
var Overwrite bool

// Get returns a buffer of size bytes with undefined contents.
func (p *Buffers) Get(size int) *Buffer {
	if size > Max {
		return &Buffer{make([]byte, size)}
	}
	class := max(bits.Len(uint(max(size, 1)-1)), minBits)
	b, _ := p.sizes[class-minBits].Get().(*Buffer)
	if b == nil {
		b = &Buffer{make([]byte, 1<<class)}
	}
	b.B = b.B[:size]
	return b
}

// Put returns a buffer to the pool. It must not be used afterwards.
func (p *Buffers) Put(b *Buffer) {
	b.B = b.B[:cap(b.B)]
	if Overwrite {
		for i := range b.B {
			b.B[i] = 0xa5
		}
	}
	// A buffer may have grown, so choose the class by its capacity.
	if class := bits.Len(uint(len(b.B))) - 1; class >= minBits && class <= maxBits {
		p.sizes[class-minBits].Put(b)
	}
}
