package rpc

import (
	"time"

	"golang.org/x/net/http2"
)

// grpc-go finds the size of its windows by pings: it sends one with the first data after the answer to the last
// (its bdpEstimator). Over a fast network that is a write and a read more at both ends for nearly each
// answer to a call. So a ping is answered no sooner than pingPause after the last, unless the windows are too small.
const pingPause = 50 * time.Millisecond

// pings is the state of that. It is guarded by outbox.mu.
type pings struct {
	answered time.Time   // the last one
	held     *time.Timer // answers data; nil if no ping waits
	data     [8]byte
	// urgent says that a window was used up since the last ping came.
	urgent bool
}

// ping answers a ping, now or later. mu must be held.
func (o *outbox) ping(data [8]byte) {
	p := &o.pings
	left := pingPause - time.Since(p.answered)
	if left <= 0 || p.urgent || p.held != nil {
		p.urgent = false
		o.releasePing()
		o.answerPing(data)
		o.flushApart()
		return
	}
	p.data = data
	p.held = time.AfterFunc(left, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.releasePing()
		o.flush()
	})
}

// releasePing adds the answer to the ping that waits, if one does. mu must be held.
func (o *outbox) releasePing() {
	if p := &o.pings; p.held != nil {
		p.held.Stop()
		p.held = nil
		o.answerPing(p.data)
	}
}

func (o *outbox) answerPing(data [8]byte) {
	o.pings.answered = time.Now()
	o.frame(http2.FramePing, http2.FlagPingAck, 0, data[:])
}
