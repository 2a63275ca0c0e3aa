package etcdapi

import (
	"sync"
	"sync/atomic"
	"time"
)

// Limits that are not configurable.
const (
	// headerTimeout limits the TLS and HTTP/2 handshakes, and the headers of an HTTP/1 request.
	headerTimeout = 30 * time.Second
	// receiveTimeout limits how long one request message may take to arrive.
	receiveTimeout = 30 * time.Second
	// writeTimeout limits how long a client may accept no data.
	writeTimeout = time.Minute
	// idleTimeout limits how long a connection stays open without a request.
	idleTimeout = 2 * time.Minute

	maxHeaderBytes = 64 << 10
	// maxStreams is the maximum number of concurrent calls on one connection.
	maxStreams = 1 << 16
	// maxAnonymousCalls is the maximum number of concurrent gRPC calls without a valid token on a secured port.
	maxAnonymousCalls = 4096
	// streamWindowBytes and connWindowBytes are the HTTP/2 receive windows.
	streamWindowBytes, connWindowBytes = 256 << 10, 2 << 20
	// maxBufferedBytes limits the memory for the requests of all clients together.
	maxBufferedBytes = 256 << 20
)

// quota limits the use of a resource. It never blocks.
type quota struct {
	limit int64
	used  atomic.Int64
}

// take reserves n units and reports whether they were available.
func (q *quota) take(n int64) bool {
	if q.used.Add(n) <= q.limit {
		return true
	}
	q.used.Add(-n)
	return false
}

func (q *quota) release(n int64) { q.used.Add(-n) }

// reservation is one request's share of a quota. It is safe for concurrent use, even after close:
// the goroutine that reads a request can outlive its handler.
type reservation struct {
	quota *quota

	mu     sync.Mutex
	units  int64
	closed bool
}

// grow reserves n more units and reports whether they were available.
func (r *reservation) grow(n int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || !r.quota.take(n) {
		return false
	}
	r.units += n
	return true
}

func (r *reservation) shrink(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n = min(n, r.units)
	r.units -= n
	r.quota.release(n)
}

// close releases all units.
func (r *reservation) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.quota.release(r.units)
	r.units, r.closed = 0, true
}
