package httpapi

import "time"

// If the server closes a connection while the caller still sends, the connection is reset, and the
// caller may lose the last answer (RFC 9112, section 9.6). Many clients, such as Python's, send the
// whole body before they read anything, and would never learn that it was too large.

const (
	// lingerPause is how long a lingering connection waits for more bytes.
	lingerPause = 500 * time.Millisecond
	// lingerTime is how long it lingers in all.
	lingerTime = 10 * time.Second
)

// linger closes the sending half of nc, and discards what arrives until the caller closes the
// connection or pauses, the time is over, or the server stops.
func (s *Server) linger(nc halfCloser, scratch []byte) {
	if nc.CloseWrite() != nil {
		return
	}
	for end := time.Now().Add(min(lingerTime, s.cfg.BodyTimeout)); time.Now().Before(end); {
		_ = nc.SetReadDeadline(time.Now().Add(lingerPause))
		if _, err := nc.Read(scratch); err != nil || s.life.Err() != nil {
			return
		}
	}
}
