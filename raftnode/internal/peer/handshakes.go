package peer

import (
	"container/list"
	"net"
	"net/netip"
	"sync"
)

// handshakes limits the incoming connections that have not identified themselves. When all slots are taken, a
// new connection evicts an older one.
//
// Rejecting the new connection instead would let idle connections lock out a restarted member indefinitely, and
// one more failure would then cost the quorum. A real member identifies itself at once, so the oldest
// connection is the least likely to be one.
//
// The victim is the oldest connection of the source that holds the most slots. A flood from one address thus
// does not affect members at other addresses. A flood from a member's own address must fill all slots within
// the duration of one handshake.
type handshakes struct {
	mu sync.Mutex
	// waiting lists the connections, oldest first, and from counts them by source.
	waiting list.List // elements are *handshake
	from    map[string]int
	// slots holds one token for each goroutine that is serving a handshake.
	slots chan struct{}
}

// handshake is a connection that holds a slot.
type handshake struct {
	conn   net.Conn
	source string
	at     *list.Element // nil once evicted or finished; guarded by handshakes.mu
}

func newHandshakes(slots int) *handshakes {
	return &handshakes{from: map[string]int{}, slots: make(chan struct{}, slots)}
}

// begin gives a connection a slot, evicting another if necessary. It waits for the evicted connection's
// goroutine to release its slot, so goroutines never outnumber slots. It returns false if stop is closed first.
func (h *handshakes) begin(c net.Conn, stop <-chan struct{}) (*handshake, bool) {
	select {
	case h.slots <- struct{}{}:
	default:
		h.evict()
		select {
		case h.slots <- struct{}{}:
		case <-stop:
			return nil, false
		}
	}
	s := &handshake{conn: c, source: source(c)}
	h.mu.Lock()
	defer h.mu.Unlock()
	s.at = h.waiting.PushBack(s)
	h.from[s.source]++
	return s, true
}

// end releases a slot without closing the connection. It returns false if the connection was evicted, and so is
// already closed.
func (h *handshakes) end(s *handshake) bool {
	h.mu.Lock()
	had := h.leave(s)
	h.mu.Unlock()
	<-h.slots
	return had
}

// evict closes the oldest connection of the source with the most slots. If none is waiting, all slots are about
// to be released anyway.
func (h *handshakes) evict() {
	h.mu.Lock()
	var oldest *handshake
	for e := h.waiting.Front(); e != nil; e = e.Next() {
		if s := e.Value.(*handshake); oldest == nil || h.from[s.source] > h.from[oldest.source] {
			oldest = s
		}
	}
	if oldest != nil {
		h.leave(oldest)
	}
	h.mu.Unlock()
	if oldest != nil {
		oldest.conn.Close() // its goroutine releases the slot
	}
}

// leave removes a connection from the candidates for eviction, and reports whether it was one. The caller must
// hold mu.
func (h *handshakes) leave(s *handshake) bool {
	if s.at == nil {
		return false
	}
	h.waiting.Remove(s.at)
	s.at = nil
	if h.from[s.source]--; h.from[s.source] == 0 {
		delete(h.from, s.source)
	}
	return true
}

// source identifies the host of a connection: its IPv4 address, or its IPv6 /64, within which one host can
// choose addresses freely.
func source(c net.Conn) string {
	remote := c.RemoteAddr().String()
	if a, err := netip.ParseAddrPort(remote); err == nil {
		ip := a.Addr().Unmap()
		if ip.Is4() {
			return ip.String()
		}
		p, _ := ip.WithZone("").Prefix(64) // cannot fail for a valid IPv6 address
		return p.String()
	}
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		return remote
	}
	return host
}
