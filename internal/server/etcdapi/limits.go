package etcdapi

import (
	"sync"
	"time"

	"trivet/internal/fair"
)

// Limits that are not configurable.
const (
	// headerTimeout limits the TLS and HTTP/2 handshakes, and the headers of an HTTP/1 request.
	headerTimeout = 30 * time.Second
	// receiveTimeout limits how long one request message may take to arrive.
	receiveTimeout = 30 * time.Second
	// writeTimeout limits how long a write may make no progress because the client is not reading. A single
	// unread stream may stay open for longer; see responseWriter.
	writeTimeout = time.Minute
	// responseMemoryTimeout limits how long a call waits for its share of MaxResponseBytes.
	responseMemoryTimeout = 30 * time.Second
	// idleTimeout limits how long a connection stays open without a request.
	idleTimeout = 2 * time.Minute

	maxHeaderBytes = 64 << 10
	// maxStreams is the maximum number of concurrent calls on one connection.
	maxStreams = 1 << 16
	// maxAnonymousCalls is the maximum number of concurrent calls without a valid token on a secured port.
	maxAnonymousCalls = 1024
	// streamWindowBytes and connWindowBytes are the HTTP/2 receive windows.
	streamWindowBytes, connWindowBytes = 256 << 10, 2 << 20
)

// reservation is one call's share of a budget. It is safe for concurrent use, even after close:
// the goroutine that reads a request can outlive its handler.
type reservation struct {
	mu     sync.Mutex
	budget *fair.Budget
	name   string
	units  int64
	closed bool
}

func (r *reservation) held() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.units
}

// move transfers the reservation to another budget and name, and reports whether there was room.
func (r *reservation) move(to *fair.Budget, name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !to.Take(name, r.units) {
		return false
	}
	r.budget.Release(r.name, r.units)
	r.budget, r.name = to, name
	return true
}

// rename charges the units to another name. If there is no room, it releases them and returns false.
func (r *reservation) rename(name string) bool {
	r.mu.Lock()
	units := r.units
	r.budget.Release(r.name, units)
	r.name, r.units = name, 0
	r.mu.Unlock()
	return r.grow(units)
}

// grow reserves n more units and reports whether they were available.
func (r *reservation) grow(n int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || !r.budget.Take(r.name, n) {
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
	r.budget.Release(r.name, n)
}

// close releases all units.
func (r *reservation) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.units > 0 {
		r.budget.Release(r.name, r.units)
	}
	r.units, r.closed = 0, true
}
