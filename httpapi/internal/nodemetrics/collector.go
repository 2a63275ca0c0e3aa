package nodemetrics

import (
	"crypto/tls"
	"iter"

	"github.com/prometheus/client_golang/prometheus"

	"trivet/raftnode"
	"trivet/store"
)

// Node is the part of a member that a Collector reads.
type Node interface {
	Stats() raftnode.Stats
	Status() raftnode.Status
	Store() *store.Store
}

// Sources provides the values of the metrics. All fields are required, and must be safe for concurrent use.
type Sources struct {
	Node Node
	// API is called once per scrape.
	API func() APIState
	// Queues yields all queues, ordered by name.
	Queues iter.Seq[store.QueueInfo]
	// Followers counts a pool's followers, those of them that lag, and the instances that they report as down.
	Followers func(v *store.View, pool string) (all, behind, down int)
}

// APIState is what only the member's API server knows.
type APIState struct {
	Draining bool
	// Certificate is the served certificate, with Leaf set; nil without TLS.
	Certificate *tls.Certificate
	// TokenRemainingMS is the time until the next token other than a join token expires, if TokenExpires.
	TokenRemainingMS uint64
	TokenExpires     bool
	HeavyUsers       []store.Usage
}

// Collector is a prometheus.Collector that reads its sources at each scrape.
type Collector struct {
	sources Sources
	metrics []metric
}

// New returns the collector of a member's metrics.
func New(sources Sources) *Collector {
	c := &Collector{sources: sources}
	c.defineMember()
	c.definePools()
	c.defineData()
	c.defineQuotas()
	return c
}

// metric is a description, and the function that returns its values.
type metric struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	// collect calls emit with each value and its labels.
	collect func(s *sample, emit func(value float64, labels ...string))
	// histogram is set instead of collect if the metric is a histogram.
	histogram func(s *sample) raftnode.Histogram
}

// sample holds the values of one scrape.
type sample struct {
	raftnode.Stats
	state    store.Stats
	work     store.WorkStats
	watchers int
	uptime   float64
	api      APIState
	pools    []poolStats
	queues   []store.QueueInfo
	indexes  []store.IndexInfo
	quotas   []store.PrefixQuota
	parents  []store.ChildQuota
}

// define adds a gauge or a counter.
func (c *Collector) define(kind prometheus.ValueType, name, help string, collect func(*sample, func(float64, ...string)), labels ...string) {
	c.metrics = append(c.metrics, metric{desc: prometheus.NewDesc(name, help, labels, nil), kind: kind, collect: collect})
}

// Types returns the type of every metric, even if it has no value now: "counter", "gauge" or "histogram".
func (c *Collector) Types() map[*prometheus.Desc]string {
	types := map[*prometheus.Desc]string{}
	for _, m := range c.metrics {
		switch {
		case m.histogram != nil:
			types[m.desc] = "histogram"
		case m.kind == prometheus.CounterValue:
			types[m.desc] = "counter"
		default:
			types[m.desc] = "gauge"
		}
	}
	return types
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(ch chan<- *prometheus.Desc) {
	for i := range c.metrics {
		ch <- c.metrics[i].desc
	}
}

// Collect implements prometheus.Collector.
func (c *Collector) Collect(ch chan<- prometheus.Metric) {
	node := c.sources.Node
	s := &sample{
		Stats:    node.Stats(),
		state:    node.Store().Stats(),
		work:     node.Store().WorkStats(),
		watchers: node.Store().Watchers(),
		uptime:   node.Status().Uptime.Seconds(),
		api:      c.sources.API(),
	}
	if data := node.Store(); !data.Loading() { // these reads would block until the snapshot is loaded
		s.pools, s.queues, s.indexes = c.readPools(data), readQueues(c.sources.Queues), readIndexes(data)
		s.quotas, s.parents = readQuotas(data)
	}
	for i := range c.metrics {
		r := &c.metrics[i]
		if r.histogram != nil {
			h := r.histogram(s)
			buckets := make(map[float64]uint64, len(h.Bounds))
			for i, bound := range h.Bounds {
				buckets[bound] = h.Counts[i]
			}
			ch <- prometheus.MustNewConstHistogram(r.desc, h.Count, h.Sum, buckets)
			continue
		}
		r.collect(s, func(value float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(r.desc, r.kind, value, labels...)
		})
	}
}

func bit(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
