package listen

import (
	"net"
	"slices"

	"trivet/internal/tlsconn"
)

// Cork buffers writes until Uncork. Otherwise net/http sends a body or chunk larger than 4 KiB in two or three
// writes, each of which costs a system call and wakes the reader.
//
// Long writes are not copied, so the handler must not modify written bytes before Uncork. That rules out
// io.Copy, which reuses its buffer.
func (c *Conn) Cork() { c.corked = takeBuffer() }

// Uncork sends what was collected since Cork.
func (c *Conn) Uncork() error {
	err := c.writeHeld()
	c.corked.release()
	c.corked = nil
	return err
}

// corkBytes is the smallest write that is not copied. The writes from net/http's own buffers, which
// it reuses, are shorter.
const corkBytes = 16 << 10

// writeCorked collects p. If there is a long write already and p is long too, it first sends what
// was collected.
func (c *Conn) writeCorked(p []byte) (int, error) {
	if len(p) < corkBytes {
		c.corked.b = append(c.corked.b, p...)
		return len(p), nil
	}
	if c.longWrite != nil {
		if err := c.writeHeld(); err != nil {
			return 0, err
		}
	}
	c.longWrite, c.longWriteAt = p, len(c.corked.b)
	return len(p), nil
}

// writeHeld sends what was collected.
func (c *Conn) writeHeld() error {
	head, long, tail := c.corked.b[:c.longWriteAt], c.longWrite, c.corked.b[c.longWriteAt:]
	c.corked.b, c.longWrite, c.longWriteAt = c.corked.b[:0], nil, 0
	return writeParts(c.Conn, head, long, tail)
}

// writeParts writes all parts, in one system call if the kernel takes that much.
func writeParts(c net.Conn, parts ...[]byte) error {
	if secured, ok := c.(*tlsconn.Conn); ok {
		_, err := secured.WriteParts(parts...)
		return err
	}
	all := net.Buffers(slices.DeleteFunc(parts, func(p []byte) bool { return len(p) == 0 }))
	_, err := all.WriteTo(c)
	return err
}
