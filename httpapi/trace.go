package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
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

// report passes the request to Config.Spans if its trace is sampled, and logs it if it was slow.
func (c *call) report(t trace.SpanContext) {
	if spans := c.srv.cfg.Spans; spans != nil && t.IsSampled() {
		spans.Add(Span{t.TraceID().String(), t.SpanID().String(), c.r.Method, c.route(), int(c.status), c.start, c.start.Add(c.took)})
	}
	if c.slowAfter(c.took) {
		c.logSlow(t)
	}
}

// route returns the path template of the request, or noRoute.
func (c *call) route() string {
	if c.resource == nil {
		return noRoute
	}
	return c.resource.path
}
