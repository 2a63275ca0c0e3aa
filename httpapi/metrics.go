package httpapi

import (
	"bytes"
	"net/http"
	"runtime"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"

	"trivet/httpapi/internal/nodemetrics"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// metrics holds a member's Prometheus metrics. docs/metrics.md lists every metric, and a test keeps that list
// complete.
//
// Each Server has its own registry, so that several members can run in one process. The metrics of Raft, the
// state and the member are read at each scrape (package nodemetrics); those of HTTP are counted with each
// request (metricshttp.go).
type metrics struct {
	registry *prometheus.Registry
	http     *httpMetrics
}

// maxScrapes limits concurrent scrapes. They bypass admission control, so they need their own bound.
const maxScrapes = 4

// scrapeFormats are the supported formats. The first one, text, is the default.
var scrapeFormats = []expfmt.Format{expfmt.NewFormat(expfmt.TypeTextPlain), expfmt.NewFormat(expfmt.TypeProtoDelim)}

func newMetrics(s *Server) *metrics {
	m := &metrics{registry: prometheus.NewRegistry(), http: newHTTPMetrics(s)}
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name:        "trivet_build_info",
		Help:        "Always 1; the labels identify the build.",
		ConstLabels: prometheus.Labels{"version": s.node.Status().Version, "goversion": runtime.Version()},
	})
	build.Set(1)
	m.registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		build,
		m.http,
		newNodeCollector(s),
	)
	return m
}

func newNodeCollector(s *Server) *nodemetrics.Collector {
	return nodemetrics.New(nodemetrics.Sources{
		Node:      s.node,
		API:       s.apiState,
		Queues:    func(yield func(store.QueueInfo) bool) { queuesAfter(s.node.Store(), "")(yield) },
		Followers: followersBehind,
	})
}

func (s *Server) apiState() nodemetrics.APIState {
	state := nodemetrics.APIState{
		Draining:   s.leaving.Load() || s.draining.Load(),
		HeavyUsers: s.heavyUsers(),
	}
	state.TokenRemainingMS, state.TokenExpires = s.gate.Tokens().LeastRemainingMS(s.node.Store().ClockMS(), s.gate.NowMS())
	if s.cfg.Certificate != nil {
		state.Certificate = s.cfg.Certificate.Certificate()
	}
	return state
}

// metricsPage serves GET /metrics.
func (s *Server) metricsPage(c *call) *trivetpb.Problem {
	exemplars, p := c.query.Bool("exemplars")
	if p != nil {
		return p
	}
	if !s.scrapes.Take(c.name(), 1) {
		return c.overloaded(refusedScrapes, "too many concurrent scrapes")
	}
	defer s.scrapes.Release(c.name(), 1)
	families, err := s.metrics.registry.Gather()
	if err != nil {
		return s.problemOf(err, false)
	}
	format := expfmt.NegotiateAccept(c.r.Header, scrapeFormats...)
	// Exemplars need OpenMetrics. It is opt-in, because it formats bucket bounds differently ("1.0" for "1"),
	// which can break rules.
	if exemplars {
		format = expfmt.NewFormat(expfmt.TypeOpenMetrics)
	}
	var b bytes.Buffer
	encoder := expfmt.NewEncoder(&b, format)
	for _, f := range families {
		if err := encoder.Encode(f); err != nil {
			return s.problemOf(err, false)
		}
	}
	if closer, ok := encoder.(expfmt.Closer); ok {
		if err := closer.Close(); err != nil { // writes the EOF line of OpenMetrics
			return s.problemOf(err, false)
		}
	}
	c.respond(http.StatusOK, string(format), b.Bytes())
	return nil
}
