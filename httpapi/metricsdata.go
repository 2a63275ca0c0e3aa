package httpapi

import (
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"trivet/store"
	"trivet/trivetpb"
)

// The first labeledQueues queues by name have their own series. The rest are summed under
// otherQueues, which no queue can be named because it contains a slash.
const (
	labeledQueues = 100
	otherQueues   = "/others"
)

// queuesNow returns the statistics of at most labeledQueues queues, and the sum of the rest.
func queuesNow(data *store.Store) (queues []store.QueueInfo) {
	others := store.QueueInfo{}
	for q := range queuesAfter(data, "") {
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
		if secondsSince(q.ReadySinceMS) > secondsSince(others.ReadySinceMS) {
			others.ReadySinceMS = q.ReadySinceMS
		}
		if secondsSince(q.BlockedSinceMS) > secondsSince(others.BlockedSinceMS) {
			others.BlockedSinceMS = q.BlockedSinceMS
		}
	}
	if others.Name != "" {
		queues = append(queues, others)
	}
	return queues
}

// indexesNow returns all indexes. The store limits their number.
func indexesNow(data *store.Store) []store.IndexInfo {
	v, err := data.View(0)
	if err != nil {
		return nil // a snapshot is being loaded
	}
	defer v.Close()
	return v.Indexes()
}

// dataRows defines the metrics of queues and indexes.
func dataRows(row func(kind prometheus.ValueType, name, help string, collect func(*nodeFigures, func(float64, ...string)), labels ...string)) {
	row(prometheus.GaugeValue, "trivet_queue_jobs", "Jobs in the queue, by state: ready, in_flight, delayed, blocked or dead.",
		func(f *nodeFigures, emit func(float64, ...string)) {
			for _, q := range f.queues {
				emit(float64(q.Ready), q.Name, "ready")
				emit(float64(q.InFlight), q.Name, "in_flight")
				emit(float64(q.Delayed), q.Name, "delayed")
				emit(float64(q.Blocked), q.Name, "blocked")
				emit(float64(q.Dead), q.Name, "dead")
			}
		}, "queue", "state")
	row(prometheus.GaugeValue, "trivet_queue_oldest_ready_seconds", "How long the queue's oldest ready job has waited for a worker; 0 if none is ready.",
		func(f *nodeFigures, emit func(float64, ...string)) {
			for _, q := range f.queues {
				emit(float64(secondsSince(q.ReadySinceMS)), q.Name)
			}
		}, "queue")
	row(prometheus.GaugeValue, "trivet_queue_oldest_blocked_seconds", "How long the queue's oldest blocked job has waited for its group; 0 if none is blocked.",
		func(f *nodeFigures, emit func(float64, ...string)) {
			for _, q := range f.queues {
				emit(float64(secondsSince(q.BlockedSinceMS)), q.Name)
			}
		}, "queue")
	row(prometheus.GaugeValue, "trivet_queue_paused", "1 if the queue is paused, otherwise 0.",
		func(f *nodeFigures, emit func(float64, ...string)) {
			for _, q := range f.queues {
				paused := 0.0
				if q.Paused {
					paused = 1
				}
				emit(paused, q.Name)
			}
		}, "queue")
	states := []trivetpb.SnapshotIndex_State{trivetpb.SnapshotIndex_BUILDING, trivetpb.SnapshotIndex_READY, trivetpb.SnapshotIndex_FAILED}
	row(prometheus.GaugeValue, "trivet_index_state", "1 for the index's current state, otherwise 0: building, ready or failed.",
		func(f *nodeFigures, emit func(float64, ...string)) {
			for _, index := range f.indexes {
				for _, state := range states {
					emit(bit(index.State == state), index.Spec.Name, indexState(state))
				}
			}
		}, "index", "state")
	perIndex := func(name, help string, value func(store.IndexInfo) float64) {
		row(prometheus.GaugeValue, name, help, func(f *nodeFigures, emit func(float64, ...string)) {
			for _, index := range f.indexes {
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
