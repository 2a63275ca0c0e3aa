package listen

import (
	"io"
	"time"

	"trivet/store"
)

// If the server closes a connection while the client still sends, the connection is reset, and the
// client may lose the last response (RFC 9112, section 9.6). Many clients, such as Python's, send the
// whole body before they read anything, and would never learn that it was too large.

const (
	// lingerPause is how long a lingering connection waits for more bytes.
	lingerPause = 500 * time.Millisecond
	// lingerTime limits the total time spent lingering.
	lingerTime = 10 * time.Second
	// LingerBodyBytes is the most that is discarded of a rejected request body. lingerBytes is the limit in
	// other cases, and allows for one request with the largest value.
	LingerBodyBytes, lingerBytes = 64 << 20, store.HardMaxValueBytes + 64<<10
)

// linger closes the sending half of nc and discards what still arrives.
func (s *Server) linger(nc halfCloser, scratch []byte, limit int) {
	if nc.CloseWrite() == nil {
		s.Discard(nc, nc.SetReadDeadline, scratch, limit)
	}
}

// Discard reads from r until it ends or pauses, limit bytes have arrived, or lingerTime has passed.
// During a shutdown, no read starts after the first lingerPause.
func (s *Server) Discard(r io.Reader, setDeadline func(time.Time) error, scratch []byte, limit int) {
	for began := time.Now(); limit > 0; {
		if spent := time.Since(began); spent >= lingerTime || spent >= lingerPause && s.stopping() {
			return
		}
		_ = setDeadline(time.Now().Add(lingerPause))
		n, err := r.Read(scratch)
		if err != nil {
			return
		}
		limit -= n
	}
}
