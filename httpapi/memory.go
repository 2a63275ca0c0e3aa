package httpapi

import (
	"context"
	"slices"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/request"
	"trivet/internal/fair"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// A response needs two kinds of memory, and reserves them before they are allocated:
//
//  1. Results are what a handler gets from the store. Writes reserve them in call.propose. Reads reserve them
//     in awaitFreshness or view, unless their resource has noListReservation. Some handlers, such as batch,
//     make their own reservations.
//  2. Buffers hold the encoded bytes. A document is sent in pieces, which need no reservation. It takes spare
//     memory to send larger chunks, and waits only for an item that is larger than a piece. A watch splits even
//     its values, so it never waits.
//
// Each kind has its own budget. A request waits for results before it has a buffer, and gives up its buffer
// before it waits for a larger one, so waiting requests do not deadlock.
//
// A request that times out in such a wait normally gets 429, and a write is not applied. If the request is not a GET
// and has already been executed, it gets 504, and its outcome is unknown. If the response has begun, NDJSON ends with
// an error line, and any other response is aborted.

const (
	// freeResponseBytes is how much memory a request may use for results, and again for its buffer, without a
	// reservation. The limit on requests bounds the total.
	freeResponseBytes = 2 * encode.PieceBytes
	// listEntryBytes is the memory for an entry of a list from the store, whose strings are not copied.
	listEntryBytes = 256
)

// awaitMemory reserves bytes of a budget, and reports whether it succeeded. It waits until the request's
// deadline. Sending a response may outlast that deadline, so once the response has begun, each wait gets a new
// timeout of the same length.
func (c *call) awaitMemory(budget *fair.Budget, bytes int64) bool {
	if budget.Take(c.name(), bytes) {
		return true
	}
	c.stopMeter()
	if !c.started {
		return budget.Wait(c.begin(), c.name(), bytes)
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), c.query.Timeout)
	defer cancel()
	return budget.Wait(ctx, c.name(), bytes)
}

// maxResultBytes returns the most that one request reserves for results. Requests that need more reserve only
// this much, so they are served one at a time and leave room for small ones.
func (s *Server) maxResultBytes() int64 { return s.results.Limit() * 3 / 4 }

// reserveResults grows the request's reservation for results to the given size.
func (c *call) reserveResults(bytes int64) *trivetpb.Problem {
	if bytes <= freeResponseBytes {
		return nil
	}
	bytes = min(bytes, c.srv.maxResultBytes())
	if bytes <= c.resultBytes {
		return nil
	}
	if c.srv.results.Take(c.name(), bytes-c.resultBytes) {
		c.resultBytes = bytes
		return nil
	}
	c.releaseResults() // requests that wait while they hold a reservation could deadlock
	if !c.awaitMemory(c.srv.results, bytes) {
		return c.overloaded(refusedResponses, "timed out waiting for memory for the result: retry, or read fewer items at once")
	}
	c.resultBytes = bytes
	return nil
}

// reserveList reserves memory for one page of the list that the request reads, unless the resource has
// noListReservation.
func (c *call) reserveList() *trivetpb.Problem {
	if c.resource.noListReservation {
		return nil
	}
	entries := uint64(request.MaxLimit)
	if limit, given, p := c.query.Uint("limit", 1, request.MaxLimit); given && p == nil {
		entries = limit
	}
	return c.reserveResults(int64(min(entries, c.listLength())) * listEntryBytes)
}

// listLength estimates how many entries the requested list has now, or returns request.MaxLimit if that is
// unknown. A short list thus reserves little, and does not wait behind large results.
func (c *call) listLength() uint64 {
	data := c.srv.node.Store()
	switch c.resource.path {
	case "/v1/leases/{id}":
		id, _ := request.LeaseID(c.pathVariable("{id}"))
		lease, _ := data.Lease(id)
		return lease.Keys
	case "/v1/pools/{pool}":
		if c.query.Has("instance", "address") {
			return 2
		}
		pool, _ := data.Pool(c.pathVariable("{pool}"))
		return uint64(pool.Instances + pool.Owned)
	case "/v1/pools/{pool}/targets":
		pool, _ := data.Pool(c.pathVariable("{pool}"))
		return uint64(pool.Instances)
	case "/v1/queues/{queue}/jobs":
		q, _ := data.Queue(c.pathVariable("{queue}"))
		return q.Ready + q.InFlight + q.Delayed + q.Blocked + q.Dead
	case "/v1/queues/{queue}/jobs/{id}":
		return 1
	case "/v1/leases":
		return data.Stats().Leases
	case "/v1/locks":
		return data.Stats().Locks
	case "/v1/sessions":
		return data.Stats().Sessions
	case "/v1/pools":
		return data.Stats().Pools
	case "/v1/indexes":
		return store.MaxIndexes
	case "/v1/quotas":
		return store.MaxPrefixQuotas
	}
	return request.MaxLimit
}

func (c *call) releaseResults() {
	if c.resultBytes != 0 {
		c.srv.results.Release(c.name(), c.resultBytes)
		c.resultBytes = 0
	}
}

// responseMemory is the part of Server.responses that one buffer has reserved.
type responseMemory int64

func (m *responseMemory) holds(size int) bool {
	return int64(size) <= max(freeResponseBytes, int64(*m))
}

// grow grows the reservation to size if the memory is available now.
func (m *responseMemory) grow(c *call, size int) bool {
	size = int(min(int64(size), c.srv.responses.Limit()))
	if m.holds(size) {
		return true
	}
	ok := c.srv.responses.Take(c.name(), int64(size)-int64(*m))
	if ok {
		*m = responseMemory(size)
	}
	return ok
}

// spare is like grow, but takes only spare memory. Use it if the buffer can be flushed when the reservation
// fails.
func (m *responseMemory) spare(c *call, size int) bool {
	if m.holds(size) {
		return true
	}
	size += encode.SpillBytes - encode.PieceBytes // reserve a whole chunk, so that the following pieces need no reservation of their own
	ok := c.srv.responses.TakeSpare(c.name(), int64(size)-int64(*m))
	if ok {
		*m = responseMemory(size)
	}
	return ok
}

// full reports whether a buffer must be sent before another piece is appended.
func (m *responseMemory) full(c *call, buffer []byte, most int) bool {
	return len(buffer) >= most || !m.spare(c, len(buffer)+encode.PieceBytes)
}

// cover grows the reservation to the length of a buffer that is already filled. It does not wait, because the
// memory is already in use. Call it before a write, which a slow client can block.
func (m *responseMemory) cover(c *call, buffer []byte) *trivetpb.Problem {
	// Health checks, status and metrics are exempt, because an overloaded member must still report on itself.
	if m.holds(len(buffer)) || c.resource.alwaysServed || m.grow(c, len(buffer)) {
		return nil
	}
	return c.noResponseMemory()
}

func (m *responseMemory) release(c *call) {
	if *m != 0 {
		c.srv.responses.Release(c.name(), int64(*m))
		*m = 0
	}
}

func (c *call) noResponseMemory() *trivetpb.Problem {
	return c.afterExecution(c.overloaded(refusedResponses, "the memory limit for unread responses has been reached"))
}

// afterExecution adapts a problem that arises after a request was executed. For a write, it turns a 429, which
// promises that nothing was applied, into a timeout with an unknown outcome.
func (c *call) afterExecution(p *trivetpb.Problem) *trivetpb.Problem {
	if !c.safe() {
		p.Code, p.Unknown = trivetpb.Code_TIMEOUT, true
	}
	return p
}

// Room waits until the document may grow by size bytes. If it returns false, the document has failed.
func (d *document) Room(size int) bool {
	if d.err != nil || d.memory.holds(len(d.Buf.B)+size) {
		return d.err == nil
	}
	if !d.memory.grow(d.c, len(d.Buf.B)+size) {
		if len(d.Buf.B) > freeResponseBytes {
			if d.flush(); d.err != nil {
				return false
			}
		}
		d.Buf.B = append([]byte(nil), d.Buf.B...) // copy, to free the buffer's unused capacity
		d.memory.release(d.c)
		need := min(int64(len(d.Buf.B)+size), d.c.srv.responses.Limit())
		if !d.c.awaitMemory(d.c.srv.responses, need) {
			d.err = d.c.noResponseMemory()
			return false
		}
		d.memory = responseMemory(need)
	}
	d.Buf.B = slices.Grow(d.Buf.B, size)
	return true
}
