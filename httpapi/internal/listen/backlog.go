package listen

import "time"

// An HTTP/1.1 client that times out closes its connection and opens another. In an overload, the kernel's
// accept queue fills with such connections. Serving them makes each later one time out too, long after the
// load has dropped, so they are closed without a handshake or a response.

const (
	// StaleAfter is how long a connection must have waited in the accept queue to count as stale.
	StaleAfter = 250 * time.Millisecond
	// staleRun is the number of consecutive stale connections that are served even if they look closed. A
	// client that has closed only its sending half looks the same as one that has left, and must still be
	// served after the member pauses.
	staleRun = 32
)

// backlog recognizes abandoned connections as they are accepted.
type backlog struct{ stale int }

// abandoned reports whether a new connection should be closed without being served. Its arguments come from
// queuedState.
func (b *backlog) abandoned(waited time.Duration, closed bool) bool {
	if b.stale++; waited < StaleAfter {
		b.stale = 0
	}
	return closed && b.stale > staleRun
}
