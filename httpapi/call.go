package httpapi

import (
	"context"
	"net/http"
	"time"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/listen"
	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/cpushare"
	"trivet/internal/fair"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// call is the state of one request and its response. It belongs to the goroutine that serves the request. Its
// methods are what any handler may use; the steps of one resource are functions beside its handlers.
//
// With the header that Go's allocator adds, a call occupies exactly 1 KiB, which is a size class: one more
// field would cost each call an eighth more memory. A call that came through net/http is never reused, because
// net/http reads header values that point into it after the handler has returned.
type call struct {
	srv   *Server
	w     http.ResponseWriter
	r     *http.Request
	query request.Query
	// resource is the route that matches the path. It is nil until the request is routed, and if no route
	// matches.
	resource *resource
	// start is when serving began. took is the call's duration, and is set when the call ends.
	start time.Time
	took  time.Duration
	// bytesIn and bytesOut are the sizes of the bodies.
	bytesIn, bytesOut int64
	// caller is the request's API token. After successful authentication, it is nil only on an unsecured member
	// or for a route that needs no token.
	caller *access.Token
	// proof is the freshness of a read, for the response headers. It is valid if fresh is set.
	proof raftnode.Proof
	fresh bool
	// cacheable allows caches to store the response, provided that they revalidate it. All other responses are
	// sent with no-store.
	cacheable bool
	// started is set once the status line is sent.
	started bool
	// valueForm is how a JSON response represents values, as selected by ?values=.
	valueForm encode.ValueForm
	// ownWrites records whether the local store has applied the call's writes. replayed is set if one of them
	// was a duplicate, and returned a cached result.
	ownWrites visibility
	replayed  bool
	// status is the response's status code, or 0 until the headers are written.
	status int16
	// id and guards come from the headers of a write; see identity.go.
	id     request.Identity
	guards []*trivetpb.Guard

	// revision is the value of Trivet-Revision; 0 means the current revision of the store.
	revision uint64
	// admitted is the budget in which the request has a slot: that of the requests or that of the
	// watches. It is nil once the slot is released.
	admitted *fair.Budget
	// held and resultBytes are what the request has reserved in Server.held and Server.results.
	held, resultBytes int64
	// hostProblem is the result of checkHost. If it is set, the request is refused, unless its resource has
	// anyHost.
	hostProblem *trivetpb.Problem
	// deadline expires after the request's ?timeout=; see begin.
	deadline context.Context
	cancel   context.CancelFunc
	// long is nil until the request takes its first step, sends a chunk, or turns out to be slow.
	long *longCall
	// conn is the request's connection. It is nil if the request did not arrive through this server's listener,
	// as with Transport or a direct call of ServeHTTP.
	conn *listen.Conn
	// fields are the response headers, with unique names. room backs fields, and values backs net/http's
	// copies: a slice per header would be most of a response's allocations.
	fields []listen.Field
	room   [14]listen.Field
	values [13]string
}

// longCall has the fields that only a large or slow request needs.
type longCall struct {
	// cpu measures its CPU time, and steps counts the calls of step.
	cpu   cpushare.Meter
	steps int
	// excused is the time that outOfTime does not count.
	excused time.Duration
	// work describes its operations, if they were slow.
	work workSummary
}

// asLong returns c.long, which it creates if necessary.
func (c *call) asLong() *longCall {
	if c.long == nil {
		c.long = new(longCall)
	}
	return c.long
}

// begin starts the request's timeout, and returns a context that expires with it. Reading the body does not
// count, because it has its own limit. Later calls return the same context.
func (c *call) begin() context.Context {
	if c.deadline == nil {
		from := c.start
		if c.r.ContentLength != 0 {
			from = time.Now()
		}
		c.deadline, c.cancel = context.WithDeadline(c.r.Context(), from.Add(c.query.Timeout))
	}
	return c.deadline
}

// outOfTime reports whether the client has left, or the request's timeout has passed. Sending the response does not
// count, because it has its own limit. Neither do the waits of single operations in a batch (see reserveReads).
func (c *call) outOfTime() bool {
	if c.begin().Err() == nil {
		return false
	}
	deadline, _ := c.deadline.Deadline()
	return c.r.Context().Err() != nil || time.Since(deadline) >= c.asLong().excused
}

// untilIsolated returns the context for a long wait. It is canceled once the member has been isolated from the
// cluster, or has lagged behind it, for the request's timeout, or for the default timeout if that is longer.
func (c *call) untilIsolated(ctx context.Context) (context.Context, context.CancelFunc) {
	return c.srv.gate.UntilIsolated(ctx, max(c.query.Timeout, request.DefaultTimeout))
}

// end releases what the request held, and counts the request in the metrics.
func (c *call) end() {
	c.took = time.Since(c.start)
	if c.conn != nil {
		c.conn.EndRequest(c.r, c.start, c.took, c.short())
	}
	parent := parentSpan(c.r.Header)
	c.srv.metrics.http.countRequest(c, parent)
	c.srv.activity.count(c)
	c.report(parent)
	if c.deadline != nil {
		c.cancel()
	}
	c.releaseBody()
	c.releaseResults()
}

// step lets other requests get their share of the CPU. A long computation calls it periodically.
func (c *call) step() {
	c.stopMeter()
	c.asLong().steps++
	c.startMeter()
}

// proceed is step for a read, and reports whether that should continue.
func (c *call) proceed() bool {
	c.step()
	return !c.outOfTime()
}

func (c *call) startMeter() { c.asLong().cpu.Start() }

// stopMeter stops measuring the request's CPU time, and may sleep so that other requests get their share. A
// large request must call it before every wait.
func (c *call) stopMeter() {
	if c.long != nil {
		c.long.cpu.Stop(c.srv.gate.CPU)
	}
}

// releaseBody returns the body's share of Server.held.
func (c *call) releaseBody() {
	if c.held != 0 {
		c.srv.held.Release(c.name(), c.held)
		c.held = 0
	}
}

// releaseSlot releases the request's slot in admitted, when the request ends or begins a long wait that another
// budget counts.
func (c *call) releaseSlot() {
	if c.admitted != nil {
		c.admitted.Release(c.name(), 1)
		c.admitted = nil
	}
}

// short reports whether the request is for a route marked short and has no wait parameter, so that it waits for
// nothing but the cluster.
func (c *call) short() bool {
	return c.resource != nil && c.resource.short && !c.query.Has(waitParam)
}

// safe reports whether the method cannot change anything.
func (c *call) safe() bool {
	return c.r.Method == http.MethodGet || c.r.Method == http.MethodHead
}
