package h2

import (
	"time"

	"golang.org/x/net/http2"
)

// grpc-go finds the size of its windows by pings: it sends one with the first data after the answer to the last
// (its bdpEstimator). Over a fast network that is a write and a read more at both ends for nearly each
// answer to a call. So a ping is answered no sooner than Options.PingPause after the last, unless the windows are too small.
// grpc-go lets its windows grow to twice the data that arrives during a ping. Late answers can thus make them much larger: see Stream.SetBulk.

// pings is the state of that. It is guarded by Conn.mu.
type pings struct {
	answered time.Time   // the last one
	held     *time.Timer // answers data; nil if no ping waits
	data     [8]byte
	// urgent says that a window was used up since the last ping came.
	urgent bool
}

// ping answers a ping, now or later.
func (c *Conn) ping(data [8]byte) {
	p := &c.pings
	left := c.srv.options.PingPause - time.Since(p.answered)
	if left <= 0 || p.urgent || p.held != nil {
		p.urgent = false
		c.releasePing()
		c.answerPing(data)
		return
	}
	p.data = data
	p.held = time.AfterFunc(left, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.releasePing()
		c.FlushApart()
	})
}

// releasePing adds the answer to the ping that waits, if one does.
func (c *Conn) releasePing() {
	if p := &c.pings; p.held != nil {
		p.held.Stop()
		p.held = nil
		c.answerPing(p.data)
	}
}

func (c *Conn) answerPing(data [8]byte) {
	c.pings.answered = time.Now()
	c.frame(http2.FramePing, http2.FlagPingAck, 0, data[:])
}
