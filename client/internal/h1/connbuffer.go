package h1

import "bytes"

const (
	// After a response larger than longResponse, a connection keeps a buffer of keptBufferSize bytes, enough for a
	// typical batch of a few dozen lists. At most maxLongConns connections do so across all members. Otherwise
	// a burst of hundreds of batches would leave each idle connection holding a megabyte.
	keptBufferSize = 1 << 20
	longResponse   = 32 << 10
	maxLongConns   = 32
)

// buffer returns a buffer for a response of the given size, which is negative if unknown.
//
// The connection owns the buffer. A sync.Pool is emptied by two garbage collections, and on a small heap lists
// cause dozens per second. Regrowing lost buffers accounted for a fifth of the bytes that lists allocated.
//
// A response that is long or of unknown size gets keptBufferSize bytes at once, subject to maxLongConns. The
// unused part is never touched, and acts as heap ballast: with a 2 MiB heap the collector took a third of the
// client's CPU time, and 4 MiB more halves its frequency.
func (c *conn) buffer(size int64) *bytes.Buffer {
	if c.in == nil {
		c.in = GetBuffer()
	}
	if (size < 0 || size > longResponse) && c.mayKeepLong() {
		c.in.Grow(keptBufferSize)
	}
	return c.in
}

// mayKeepLong reports whether the connection may keep a buffer of keptBufferSize.
func (c *conn) mayKeepLong() bool {
	if !c.keepsLong {
		if c.keepsLong = c.conns.longConns.Add(1) <= maxLongConns; !c.keepsLong {
			c.conns.longConns.Add(-1)
		}
	}
	return c.keepsLong
}

// releaseBuffer empties the connection's response buffer, and returns it to the pool if it is too large to
// keep.
func (c *conn) releaseBuffer() {
	if c.in == nil {
		return
	}
	most := 2 * longResponse
	if c.keepsLong {
		most = 2 * keptBufferSize // Grow may have rounded up
	}
	if c.in.Reset(); c.in.Cap() > most {
		PutBuffer(c.in)
		c.in = nil
	}
}
