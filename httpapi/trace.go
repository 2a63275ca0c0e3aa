package httpapi

import (
	"context"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"trivet/httpapi/internal/request"
)

// Requests may carry a traceparent header (W3C Trace Context). The trace ID appears in the slow request log.
// Sampled traces also become latency exemplars, and go to Config.Spans.

// Span describes one traced request.
type Span struct {
	// TraceID and ParentID are the caller's, in hex: 32 and 16 digits.
	TraceID, ParentID string
	// Method is the HTTP method. Route is the path template, such as /v1/kv/{key}, or "none".
	Method, Route string
	// Status is the response status, or 0 if no response was sent.
	Status     int
	Start, End time.Time
}

// SpanSink receives spans. Add must not block, and must be safe for concurrent use.
type SpanSink interface{ Add(Span) }

// parentSpan returns the caller's span. It is invalid if the header is missing, repeated or malformed.
func parentSpan(h http.Header) trace.SpanContext {
	values := h["Traceparent"]
	if len(values) != 1 {
		return trace.SpanContext{}
	}
	carrier := propagation.MapCarrier{"traceparent": values[0]}
	return trace.SpanContextFromContext(propagation.TraceContext{}.Extract(context.Background(), carrier))
}

// observe records a request's latency, with an exemplar if its trace is sampled.
func observe(o prometheus.Observer, took time.Duration, t trace.SpanContext) {
	if e, ok := o.(prometheus.ExemplarObserver); ok && t.IsSampled() {
		e.ObserveWithExemplar(took.Seconds(), prometheus.Labels{"trace_id": t.TraceID().String()})
		return
	}
	o.Observe(took.Seconds())
}

// report passes the request to Config.Spans if its trace is sampled. It also logs a slow request, unless the
// request is long-running (isLongRunning) or the log's rate limit is exceeded.
func (c *call) report(t trace.SpanContext) {
	cfg := &c.srv.cfg
	took := c.took
	slow := cfg.SlowRequest > 0 && took >= cfg.SlowRequest && !isLongRunning(c.resource, c.r.Method, &c.query)
	if !slow && (!t.IsSampled() || cfg.Spans == nil) {
		return
	}
	route := noRoute
	if c.resource != nil {
		route = c.resource.path
	}
	if t.IsSampled() && cfg.Spans != nil {
		cfg.Spans.Add(Span{t.TraceID().String(), t.SpanID().String(), c.r.Method, route, int(c.status), c.start, c.start.Add(c.took)})
	}
	if !slow {
		return
	}
	left, ok := c.srv.slowLog.allow(c.start.Add(c.took))
	if !ok {
		return
	}
	// Omit keys and values, which readers of the log may not be allowed to see.
	attrs := []any{"method", c.r.Method, "route", route, "status", int(c.status), "took", took.Round(time.Millisecond), "bytes_in", c.bytesIn, "bytes_out", c.bytesOut}
	if t.IsValid() {
		attrs = append(attrs, "trace", t.TraceID().String())
	}
	if left > 0 {
		attrs = append(attrs, slog.Uint64("not_logged", left))
	}
	cfg.Logger.Warn("slow request", attrs...)
}

// isLongRunning reports whether the caller decides how long the request takes.
func isLongRunning(rs *resource, method string, q *request.Query) bool {
	if rs == nil {
		return false
	}
	switch rs.path {
	case "/v1/locks/{name}", "/v1/pools/{pool}/instances/{id}/drain":
		return method == http.MethodPost // a POST may wait for the lock or the drain
	case "/v1/snapshot":
		return true
	}
	return rs.watch || rs.clientSetsDuration || q.Has("wait_revision")
}

// slowLogPause is the minimum interval between slow request log lines, so that an overload does not flood the
// log.
const slowLogPause = 100 * time.Millisecond

// slowLog rate-limits the slow request log.
type slowLog struct {
	last atomic.Int64 // time of the last line, in Unix nanoseconds
	left atomic.Uint64
}

// allow reports whether a line may be logged now, and how many were suppressed since the last one.
func (l *slowLog) allow(now time.Time) (left uint64, ok bool) {
	last := l.last.Load()
	if now.UnixNano()-last < int64(slowLogPause) || !l.last.CompareAndSwap(last, now.UnixNano()) {
		l.left.Add(1)
		return 0, false
	}
	return l.left.Swap(0), true
}
