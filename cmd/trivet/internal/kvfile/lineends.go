package kvfile

import "bufio"

// quotedLineEnds preserves CRLF in quoted fields by doubling the CR, since encoding/csv strips one.
type quotedLineEnds struct {
	in     *bufio.Reader
	quoted bool
	// again is the pending duplicate CR, or 0.
	again byte
}

func (q *quotedLineEnds) Read(b []byte) (n int, err error) {
	for n < len(b) {
		if q.again != 0 {
			b[n], q.again = q.again, 0
			n++
			continue
		}
		if n > 0 && q.in.Buffered() == 0 {
			return n, nil
		}
		c, err := q.in.ReadByte()
		if err != nil {
			return n, err
		}
		switch {
		case c == '"':
			q.quoted = !q.quoted // an escaped quote ("") toggles twice
		case c == '\r' && q.quoted:
			if next, _ := q.in.Peek(1); len(next) == 1 && next[0] == '\n' {
				q.again = c
			}
		}
		b[n] = c
		n++
	}
	return n, nil
}
