package etcdapi

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"trivet/internal/access"
)

// metrics counts the calls of this API. They are at /metrics of its own port, where those of an etcd are; the node's are at that of the
// HTTP API. docs/etcd.md lists them.
type metrics struct {
	registry *prometheus.Registry
	calls    *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	// usual has the *callSeries of each method that has succeeded, by its full name: to find a series by its labels takes as long as
	// to find a key.
	usual sync.Map
}

// callSeries is where a call is counted.
type callSeries struct {
	calls   prometheus.Counter
	seconds prometheus.Observer
}

// shortName returns the name of a method without its service.
func shortName(method string) string { return method[strings.LastIndexByte(method, '/')+1:] }

// seriesOf returns where a unary call is counted that has ended so.
func (m *metrics) seriesOf(method string, err error) *callSeries {
	if known, ok := m.usual.Load(method); ok && err == nil {
		return known.(*callSeries)
	}
	series := &callSeries{m.calls.WithLabelValues(shortName(method), status.Code(err).String()), m.seconds.WithLabelValues(shortName(method))}
	if err == nil {
		m.usual.Store(method, series)
	}
	return series
}

func newMetrics(s *Server) *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "trivet_etcd_calls_total", Help: "Calls of etcd's API that have ended, by method and gRPC code.",
		}, []string{"method", "code"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "trivet_etcd_call_duration_seconds", Help: "Time of a call, by method; streams are left out.",
			Buckets: []float64{.00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10},
		}, []string{"method"}),
	}
	m.registry.MustRegister(m.calls, m.seconds, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "trivet_etcd_watches", Help: "Watches of etcd's API that are open.",
	}, func() float64 { return float64(s.watching.used.Load()) }))
	return m
}

// unary passes a call on, and counts it.
func (m *metrics) unary(ctx context.Context, r any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	began := time.Now()
	answer, err := handle(ctx, r)
	series := m.seriesOf(info.FullMethod, err)
	series.calls.Inc()
	series.seconds.Observe(time.Since(began).Seconds())
	return answer, err
}

// stream is unary for a stream.
func (m *metrics) stream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	err := handle(srv, stream)
	m.calls.WithLabelValues(shortName(info.FullMethod), status.Code(err).String()).Inc()
	return err
}

// serveMetrics answers a scrape. On a closed node it takes a token that may read metrics.
func (s *Server) serveMetrics() http.Handler {
	page := promhttp.HandlerFor(s.metrics.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := metadata.NewIncomingContext(r.Context(), metadata.Pairs("authorization", r.Header.Get("Authorization")))
		caller, err := s.caller(ctx)
		if err == nil {
			err = s.may(ctx, caller, (*access.Token).ForMetrics)
		}
		if err != nil {
			answer(w, http.StatusUnauthorized, map[string]string{"error": status.Convert(err).Message()})
			return
		}
		page.ServeHTTP(w, r)
	})
}
