package httpapi

import (
	"net/http"
	"strconv"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
)

// httpMetrics counts requests and connections. Clients cannot choose label values, because every new series
// takes memory permanently: unknown routes count as "none", and unknown methods as "other".
type httpMetrics struct {
	requests *prometheus.CounterVec   // by route, method, status
	seconds  *prometheus.HistogramVec // by route, method
	in, out  *prometheus.CounterVec   // by route
	refused  *prometheus.CounterVec   // by reason
	late     prometheus.Counter
	frames   prometheus.Counter
	writes   prometheus.Counter
	all      []prometheus.Collector

	// routes holds the counters of each resource. The field none holds those of requests without a route. Both
	// are set before the first request.
	routes map[*resource]*routeMetrics
	none   *routeMetrics
}

// Label values for requests without a route or a known method.
const (
	noRoute     = "none"
	otherMethod = "other"
)

// refusal is the reason why a request was refused as overloaded.
type refusal string

// The values of the label reason.
const (
	refusedRequests    refusal = "requests"
	refusedWatches     refusal = "watches"
	refusedConnections refusal = "connections"
	refusedBodies      refusal = "bodies"
	refusedLockWaits   refusal = "lock_waits"
	refusedSnapshots   refusal = "snapshots"
	refusedRestores    refusal = "restores"
	refusedLogs        refusal = "logs"
	refusedScrapes     refusal = "scrapes"
	refusedResponses   refusal = "responses"
	refusedCPU         refusal = "cpu"
	refusedStreams     refusal = "streams"
	refusedQueueWaits  refusal = "queue_waits"
)

var refusals = []refusal{
	refusedRequests, refusedWatches, refusedConnections, refusedBodies, refusedResponses, refusedStreams, refusedQueueWaits,
	refusedLockWaits, refusedSnapshots, refusedRestores, refusedLogs, refusedScrapes, refusedCPU,
}

func newHTTPMetrics(s *Server) *httpMetrics {
	gauge := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value()) })
	}
	m := &httpMetrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "trivet_http_requests_total",
			Help: "Completed requests, by route, method and status.",
		}, []string{"route", "method", "status"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "trivet_http_request_duration_seconds",
			Help:    "Time from receiving the request headers to finishing the response, excluding watches, log streams and queue receives.",
			Buckets: []float64{.00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 60},
		}, []string{"route", "method"}),
		in: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "trivet_http_request_bytes_total",
			Help: "Request body bytes read.",
		}, []string{"route"}),
		out: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "trivet_http_response_bytes_total",
			Help: "Response body bytes written, including watches.",
		}, []string{"route"}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "trivet_http_refused_total",
			Help: "Requests rejected as overloaded, by exhausted resource.",
		}, []string{"reason"}),
		late: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "trivet_http_late_requests_total",
			Help: "Requests rejected because they waited unread for longer than their timeout, or until their client had left.",
		}),
		frames: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "trivet_watch_frames_total",
			Help: "Change frames sent to watches, one per revision and watch.",
		}),
		writes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "trivet_watch_writes_total",
			Help: "Writes to watch connections, excluding progress notifications to idle watches.",
		}),
		routes: map[*resource]*routeMetrics{},
	}
	m.all = []prometheus.Collector{
		m.requests, m.seconds, m.in, m.out, m.refused, m.late, m.frames, m.writes,
		gauge("trivet_http_requests_in_flight", "Requests in flight, excluding watches, lock waits and queue waits.", s.inFlight.Used),
		gauge("trivet_http_watches", "Open HTTP watches.", s.watching.Used),
		gauge("trivet_http_lock_waits", "Requests waiting for a lock or for a drain to finish.", s.lockWaits.Used),
		gauge("trivet_http_queue_waits", "Receive requests that are waiting for a job.", s.receiving.Used),
		gauge("trivet_http_connections", "Open connections.", func() int64 { return s.conns.Open() }),
		gauge("trivet_http_held_bytes", "Bytes of request bodies held in memory.", s.held.Used),
	}
	m.all = append(m.all, logMetrics(s.cfg.LogDrops)...)
	for _, r := range refusals {
		m.refused.WithLabelValues(string(r)) // creates the counter, so that it is visible at zero
	}
	m.none = m.route(&resource{path: noRoute})
	return m
}

// Describe and Collect make httpMetrics a single prometheus.Collector.
func (m *httpMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.all {
		c.Describe(ch)
	}
}

func (m *httpMetrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.all {
		c.Collect(ch)
	}
}

// routeMetrics has the counters of one route, so that they are not looked up for each request.
type routeMetrics struct {
	in, out prometheus.Counter
	methods map[string]*methodMetrics
}

// methodMetrics creates its counters at the first request. Otherwise each scrape would have about a
// hundred histograms of zeros.
type methodMetrics struct {
	seconds func() prometheus.Observer // nil if the resource has watch or clientSetsDuration set
	// counters has one counter for each status.
	counters sync.Map
	counter  func(status int) prometheus.Counter
}

// setResources creates the counters of all resources. It is called once.
func (m *httpMetrics) setResources(resources []*resource) {
	for _, rs := range resources {
		m.routes[rs] = m.route(rs)
	}
}

func (m *httpMetrics) route(rs *resource) *routeMetrics {
	names := []string{otherMethod}
	for name := range rs.methods {
		if names = append(names, name); name == http.MethodGet {
			names = append(names, http.MethodHead)
		}
	}
	r := &routeMetrics{
		in:      m.in.WithLabelValues(rs.path),
		out:     m.out.WithLabelValues(rs.path),
		methods: map[string]*methodMetrics{},
	}
	for _, name := range names {
		mm := &methodMetrics{counter: func(status int) prometheus.Counter {
			return m.requests.WithLabelValues(rs.path, name, strconv.Itoa(status))
		}}
		if !rs.watch && !rs.clientSetsDuration {
			mm.seconds = sync.OnceValue(func() prometheus.Observer { return m.seconds.WithLabelValues(rs.path, name) })
		}
		r.methods[name] = mm
	}
	return r
}

// countRequest counts a completed request. Its status is 0 if no response was started. A watch counts its own bytes
// as it sends them.
func (m *httpMetrics) countRequest(c *call, parent trace.SpanContext) {
	r := m.none
	if c.resource != nil {
		r = m.routes[c.resource]
	}
	mm := r.methods[c.r.Method]
	if mm == nil {
		mm = r.methods[otherMethod]
	}
	counter, ok := mm.counters.Load(int(c.status))
	if !ok {
		counter, _ = mm.counters.LoadOrStore(int(c.status), mm.counter(int(c.status)))
	}
	counter.(prometheus.Counter).Inc()
	if mm.seconds != nil {
		observe(mm.seconds(), c.took, parent)
	}
	if c.bytesIn > 0 {
		r.in.Add(float64(c.bytesIn))
	}
	if c.bytesOut > 0 && !(c.resource != nil && c.resource.watch) {
		r.out.Add(float64(c.bytesOut))
	}
}

// unparsed counts a request that net/http could not parse.
func (m *httpMetrics) unparsed(status int) {
	m.requests.WithLabelValues(noRoute, otherMethod, strconv.Itoa(status)).Inc()
}
