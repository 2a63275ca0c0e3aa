package h1

import "bytes"

const (
	// A connection that has had an answer larger than longAnswer keeps a buffer of keptAnswer for
	// the next ones. That is enough for some dozens of lists, the usual number in a batch. At most
	// maxLongConns connections keep one, for all nodes together. That is more than batches of lists
	// need, and prevents that after hundreds of batches at once each idle connection holds a
	// megabyte.
	keptAnswer   = 1 << 20
	longAnswer   = 32 << 10
	maxLongConns = 32
)

// buffer returns a buffer for reading an answer of this size, negative if that is not known.
//
// The buffer belongs to the connection, not to a pool. Two garbage collections empty a pool, and
// lists cause dozens a second if the heap is small, because all their items are new memory. Buffers
// that the pool had lost, and that grew again by doubling, were a fifth of all bytes that lists
// allocated.
//
// A long answer gets a buffer of keptAnswer at once. Memory that it does not use is never touched,
// and costs nothing. It even helps that it counts as heap. The collector runs when the heap has
// doubled, which for a heap of 2 MiB is after sixty lists of a hundred items. With 4 MiB more it
// runs half as often, and it took a third of a client's processor time.
func (c *conn) buffer(size int64) *bytes.Buffer {
	if c.in == nil {
		c.in = GetBuffer()
	}
	if (size < 0 || size > longAnswer) && c.mayKeepLong() {
		c.in.Grow(keptAnswer)
	}
	return c.in
}

// mayKeepLong reports whether the connection may keep a buffer of keptAnswer.
func (c *conn) mayKeepLong() bool {
	if !c.keepsLong {
		if c.keepsLong = c.conns.longConns.Add(1) <= maxLongConns; !c.keepsLong {
			c.conns.longConns.Add(-1)
		}
	}
	return c.keepsLong
}

// releaseBuffer puts a buffer that is too large to keep into the pool.
func (c *conn) releaseBuffer() {
	if c.in == nil {
		return
	}
	most := 2 * longAnswer
	if c.keepsLong {
		most = 2 * keptAnswer // Grow may have rounded up
	}
	if c.in.Reset(); c.in.Cap() > most {
		PutBuffer(c.in)
		c.in = nil
	}
}
