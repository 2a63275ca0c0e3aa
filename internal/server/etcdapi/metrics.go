package etcdapi

import (
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"trivet/internal/access"
)

// metrics holds the metrics of this API, which are served at /metrics on its port. docs/reference/etcd-compatibility.md lists them.
type metrics struct {
	registry *prometheus.Registry
	calls    *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	watches  prometheus.Gauge
	// succeeded caches the *callSeries for successful calls by full method name, to avoid a label lookup per call.
	succeeded sync.Map
}

// callSeries holds the time series for one method and status code.
type callSeries struct {
	calls   prometheus.Counter
	seconds prometheus.Observer
}

// shortName returns the name of a method without its service.
func shortName(method string) string { return method[strings.LastIndexByte(method, '/')+1:] }

// seriesOf returns the time series for a unary call that returned err.
func (m *metrics) seriesOf(method string, err error) *callSeries {
	if known, ok := m.succeeded.Load(method); ok && err == nil {
		return known.(*callSeries)
	}
	series := &callSeries{m.calls.WithLabelValues(shortName(method), status.Code(err).String()), m.seconds.WithLabelValues(shortName(method))}
	if err == nil {
		m.succeeded.Store(method, series)
	}
	return series
}

func newMetrics() *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "trivet_etcd_calls_total", Help: "Total number of completed etcd API calls, by method and gRPC status code.",
		}, []string{"method", "code"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "trivet_etcd_call_duration_seconds", Help: "Latency of unary etcd API calls, by method.",
			Buckets: []float64{.00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10},
		}, []string{"method"}),
		watches: prometheus.NewGauge(prometheus.GaugeOpts{Name: "trivet_etcd_watches", Help: "Number of open etcd API watches."}),
	}
	m.registry.MustRegister(m.calls, m.seconds, m.watches)
	return m
}

// unaryEnded, when deferred, counts and times a unary call.
func (m *metrics) unaryEnded(method string, began time.Time, err *error) {
	series := m.seriesOf(method, *err)
	series.calls.Inc()
	series.seconds.Observe(time.Since(began).Seconds())
}

// streamEnded, when deferred, counts a streaming call.
func (m *metrics) streamEnded(method string, err *error) {
	m.calls.WithLabelValues(shortName(method), status.Code(*err).String()).Inc()
}

// serveMetrics returns the /metrics handler. A secured member requires a token with the metrics permission.
func (s *Server) serveMetrics() http.Handler {
	page := promhttp.HandlerFor(s.metrics.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := metadata.NewIncomingContext(r.Context(), metadata.Pairs("authorization", r.Header.Get("Authorization")))
		caller, err := s.caller(ctx)
		if err == nil {
			err = s.authorize(ctx, caller, (*access.Token).ForMetrics)
		}
		if err != nil {
			writeJSON(w, http.StatusUnauthorized, map[string]string{"error": status.Convert(err).Message()})
			return
		}
		page.ServeHTTP(w, r)
	})
}
