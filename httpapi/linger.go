package httpapi

import (
	"time"

	"trivet/store"
)

// If the server closes a connection while the caller still sends, the connection is reset, and the
// caller may lose the last answer (RFC 9112, section 9.6). Many clients, such as Python's, send the
// whole body before they read anything, and would never learn that it was too large.

const (
	// lingerPause is how long a lingering connection waits for more bytes.
	lingerPause = 500 * time.Millisecond
	// lingerTime is how long it lingers in all.
	lingerTime = 10 * time.Second
	// lingerBodyBytes is how much of a refused body is discarded, and lingerBytes how much of anything else: a request with the
	// longest value.
	lingerBodyBytes, lingerBytes = 64 << 20, store.HardMaxValueBytes + 64<<10
)

// linger closes the sending half of nc, and discards what arrives: until the caller closes the connection or pauses,
// most bytes have come, or the time is over. A server that stops begins no read after the first lingerPause.
func (s *Server) linger(nc halfCloser, scratch []byte, most int) {
	if nc.CloseWrite() != nil {
		return
	}
	for began := time.Now(); most > 0; {
		if spent := time.Since(began); spent >= lingerTime || spent >= lingerPause && s.life.Err() != nil {
			return
		}
		_ = nc.SetReadDeadline(time.Now().Add(lingerPause))
		n, err := nc.Read(scratch)
		if err != nil {
			return
		}
		most -= n
	}
}
