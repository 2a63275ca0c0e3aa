package nodemetrics

import (
	"iter"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// The first labeledQueues queues whose names are valid UTF-8, in name order, have their own series. The rest
// are summed under otherQueues, which contains a slash and so cannot be a queue's name.
const (
	labeledQueues = 100
	otherQueues   = "/others"
)

// readQueues returns the statistics of at most labeledQueues queues, and the sum of the rest.
func readQueues(all iter.Seq[store.QueueInfo]) (queues []store.QueueInfo) {
	others := store.QueueInfo{}
	for q := range all {
		if len(queues) < labeledQueues && utf8.ValidString(q.Name) { // labels must be UTF-8
			queues = append(queues, q)
			continue
		}
		others.Name = otherQueues
		others.Ready += q.Ready
		others.InFlight += q.InFlight
		others.Delayed += q.Delayed
		others.Dead += q.Dead
		others.Blocked += q.Blocked
		others.Paused = others.Paused || q.Paused
		if AgeSeconds(q.ReadySinceMS) > AgeSeconds(others.ReadySinceMS) {
			others.ReadySinceMS = q.ReadySinceMS
		}
		if AgeSeconds(q.BlockedSinceMS) > AgeSeconds(others.BlockedSinceMS) {
			others.BlockedSinceMS = q.BlockedSinceMS
		}
	}
	if others.Name != "" {
		queues = append(queues, others)
	}
	return queues
}

// readIndexes returns all indexes. The store limits their number.
func readIndexes(data *store.Store) []store.IndexInfo {
	v, err := data.View(0)
	if err != nil {
		return nil // a snapshot is being loaded
	}
	defer v.Close()
	return v.Indexes()
}

// defineData defines the metrics of queues and indexes.
func (c *Collector) defineData() {
	c.define(prometheus.GaugeValue, "trivet_queue_jobs", "Jobs in the queue, by state: ready, in_flight, delayed, blocked or dead.",
		func(s *sample, emit func(float64, ...string)) {
			for _, q := range s.queues {
				emit(float64(q.Ready), q.Name, "ready")
				emit(float64(q.InFlight), q.Name, "in_flight")
				emit(float64(q.Delayed), q.Name, "delayed")
				emit(float64(q.Blocked), q.Name, "blocked")
				emit(float64(q.Dead), q.Name, "dead")
			}
		}, "queue", "state")
	c.define(prometheus.GaugeValue, "trivet_queue_oldest_ready_seconds", "How long the queue's oldest ready job has waited for a worker; 0 if none is ready.",
		func(s *sample, emit func(float64, ...string)) {
			for _, q := range s.queues {
				emit(float64(AgeSeconds(q.ReadySinceMS)), q.Name)
			}
		}, "queue")
	c.define(prometheus.GaugeValue, "trivet_queue_oldest_blocked_seconds", "How long the queue's oldest blocked job has waited for its group; 0 if none is blocked.",
		func(s *sample, emit func(float64, ...string)) {
			for _, q := range s.queues {
				emit(float64(AgeSeconds(q.BlockedSinceMS)), q.Name)
			}
		}, "queue")
	c.define(prometheus.GaugeValue, "trivet_queue_paused", "1 if the queue is paused, otherwise 0.",
		func(s *sample, emit func(float64, ...string)) {
			for _, q := range s.queues {
				paused := 0.0
				if q.Paused {
					paused = 1
				}
				emit(paused, q.Name)
			}
		}, "queue")
	states := []trivetpb.SnapshotIndex_State{trivetpb.SnapshotIndex_BUILDING, trivetpb.SnapshotIndex_READY, trivetpb.SnapshotIndex_FAILED}
	c.define(prometheus.GaugeValue, "trivet_index_state", "1 for the index's current state, otherwise 0: building, ready or failed.",
		func(s *sample, emit func(float64, ...string)) {
			for _, index := range s.indexes {
				for _, state := range states {
					emit(bit(index.State == state), index.Spec.Name, strings.ToLower(state.String()))
				}
			}
		}, "index", "state")
	perIndex := func(name, help string, value func(store.IndexInfo) float64) {
		c.define(prometheus.GaugeValue, name, help, func(s *sample, emit func(float64, ...string)) {
			for _, index := range s.indexes {
				emit(value(index), index.Spec.Name)
			}
		}, "index")
	}
	perIndex("trivet_index_entries", "Entries in the index: one per document, or per array element.", func(i store.IndexInfo) float64 { return float64(i.Entries) })
	perIndex("trivet_index_skipped_documents", "Values under the index's prefix that are invalid, mistyped or too large to index.",
		func(i store.IndexInfo) float64 { return float64(i.Skipped) })
	perIndex("trivet_index_bytes", "Bytes that the index counts toward the quota.", func(i store.IndexInfo) float64 { return float64(i.Bytes) })
	perIndex("trivet_index_build_remaining_keys", "Keys that the index build has yet to scan; 0 unless it is building.", func(i store.IndexInfo) float64 {
		if i.State != trivetpb.SnapshotIndex_BUILDING {
			return 0
		}
		return float64(i.Total - min(i.Scanned, i.Total))
	})
}

// readQuotas returns all prefix quotas. The store limits their number.
func readQuotas(data *store.Store) ([]store.PrefixQuota, []store.ChildQuota) {
	v, err := data.View(0)
	if err != nil {
		return nil, nil // a snapshot is being loaded
	}
	defer v.Close()
	return v.PrefixQuotas(), v.ChildQuotas()
}

// defineQuotas defines the metrics of prefix quotas.
func (c *Collector) defineQuotas() {
	perQuota := func(name, help string, value func(store.PrefixQuota) uint64) {
		c.define(prometheus.GaugeValue, name, help, func(s *sample, emit func(float64, ...string)) {
			for _, q := range s.quotas {
				emit(float64(value(q)), q.Prefix)
			}
		}, "prefix")
	}
	perQuota("trivet_prefix_evictable_bytes", "Size of the evictable keys under a prefix that has a quota.", func(q store.PrefixQuota) uint64 { return q.EvictableBytes })
	perQuota("trivet_prefix_bytes", "Size of the keys under a prefix that has a quota, with their index entries if it counts them.", func(q store.PrefixQuota) uint64 { return q.UsedBytes })
	perQuota("trivet_prefix_quota_bytes", "Maximum size of the keys under the prefix.", func(q store.PrefixQuota) uint64 { return q.LimitBytes })
	perParent := func(name, help string, value func(store.ChildQuota) uint64) {
		c.define(prometheus.GaugeValue, name, help, func(s *sample, emit func(float64, ...string)) {
			for _, q := range s.parents {
				emit(float64(value(q)), q.Prefix)
			}
		}, "prefix")
	}
	perParent("trivet_prefix_children", "Children of a prefix that has a quota for each child.", func(q store.ChildQuota) uint64 { return q.Children })
	perParent("trivet_prefix_children_near_quota", "Children that use at least 80% of their quota, not counting evictable keys.", func(q store.ChildQuota) uint64 { return q.NearLimit })
}

// AgeSeconds returns the age of a job, for metrics and responses alike; 0 for an unknown time.
// It uses this member's clock, because an idle cluster replicates no time.
func AgeSeconds(unixMS uint64) uint64 {
	if unixMS == 0 {
		return 0
	}
	return uint64(max(time.Now().UnixMilli()-int64(unixMS), 0) / 1000)
}
