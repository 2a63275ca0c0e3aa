package httpapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"trivet/internal/sizing"
	"trivet/raftnode"
	"trivet/store"
)

// nodeCollector reads the figures of the node and its state at each scrape.
type nodeCollector struct {
	s    *Server
	rows []nodeRow
}

// nodeRow is one metric: its description, and the function that returns its values.
type nodeRow struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	// collect calls emit with each value and its labels.
	collect func(f *nodeFigures, emit func(value float64, labels ...string))
	// histogram is set instead of collect if the metric is a histogram.
	histogram func(f *nodeFigures) raftnode.Histogram
}

// nodeFigures holds all figures, read at the same time.
type nodeFigures struct {
	raftnode.Stats
	state    store.Stats
	watchers int
	uptime   float64
	draining bool
	pools    []poolFigures
	queues   []store.QueueInfo
	indexes  []store.IndexInfo
	quotas   []store.PrefixQuota
}

func newNodeCollector(s *Server) *nodeCollector {
	c := &nodeCollector{s: s}
	row := func(kind prometheus.ValueType, name, help string, collect func(*nodeFigures, func(float64, ...string)), labels ...string) {
		c.rows = append(c.rows, nodeRow{desc: prometheus.NewDesc(name, help, labels, nil), kind: kind, collect: collect})
	}
	gauge := func(name, help string, value func(*nodeFigures) float64) {
		row(prometheus.GaugeValue, name, help, func(f *nodeFigures, emit func(float64, ...string)) { emit(value(f)) })
	}
	counter := func(name, help string, value func(*nodeFigures) uint64) {
		row(prometheus.CounterValue, name, help, func(f *nodeFigures, emit func(float64, ...string)) { emit(float64(value(f))) })
	}
	histogram := func(name, help string, value func(*nodeFigures) raftnode.Histogram) {
		c.rows = append(c.rows, nodeRow{desc: prometheus.NewDesc(name, help, nil, nil), histogram: value})
	}

	gauge("trivet_uptime_seconds", "Time since the member started.", func(f *nodeFigures) float64 { return f.uptime })
	gauge("trivet_node_failed", "1 if the member has taken itself out of service, otherwise 0.", func(f *nodeFigures) float64 { return bit(f.Failed) })
	row(prometheus.GaugeValue, "trivet_member_slow", "1 if the member is much slower than a quorum, by cause: cpu, disk, network, lag or link.", func(f *nodeFigures, emit func(float64, ...string)) {
		for _, cause := range []string{"cpu", "disk", "network", "lag", "link"} {
			emit(bit(f.Slow == cause), cause)
		}
	}, "cause")
	gauge("trivet_split_brain", "1 if the member is in contact with another cluster that has the same initial members, otherwise 0.", func(f *nodeFigures) float64 { return bit(f.SplitBrain) })
	gauge("trivet_node_draining", "1 if the member is shutting down, otherwise 0.", func(f *nodeFigures) float64 { return bit(f.draining) })
	row(prometheus.GaugeValue, "trivet_certificate_expiry_timestamp_seconds", "Expiry of the API certificate, in Unix time; absent without TLS.",
		func(_ *nodeFigures, emit func(float64, ...string)) {
			if s.cfg.Certificate != nil {
				emit(float64(s.cfg.Certificate.Certificate().Leaf.NotAfter.Unix()))
			}
		})
	row(prometheus.GaugeValue, "trivet_token_remaining_seconds", "Time until the next API token expires, excluding join tokens; absent if none does.",
		func(_ *nodeFigures, emit func(float64, ...string)) {
			if deadline, clock := s.gate.Tokens().NextDeadlineMS(), s.node.Store().ClockMS(); deadline != 0 {
				emit(float64(deadline-min(deadline, clock)) / 1000)
			}
		})
	row(prometheus.GaugeValue, "trivet_heavy_user_ratio", "Fraction of a resource's limit that a token name holds; only for heavy users of a nearly exhausted resource.",
		func(_ *nodeFigures, emit func(float64, ...string)) {
			for _, u := range s.heavyUsers() {
				emit(float64(u.Held)/float64(u.Limit), u.Resource, u.Name)
			}
		}, "resource", "name")

	gauge("trivet_raft_is_leader", "1 if the member is the active leader, otherwise 0.", func(f *nodeFigures) float64 { return bit(f.Leading) })
	gauge("trivet_raft_has_leader", "1 if the member knows a leader, otherwise 0.", func(f *nodeFigures) float64 { return bit(f.HasLeader) })
	gauge("trivet_raft_term", "Current Raft term.", func(f *nodeFigures) float64 { return float64(f.Term) })
	gauge("trivet_raft_commit_index", "Index of the last log entry known to be committed.", func(f *nodeFigures) float64 { return float64(f.CommitIndex) })
	gauge("trivet_raft_applied_index", "Index of the last applied log entry.", func(f *nodeFigures) float64 { return float64(f.AppliedIndex) })
	gauge("trivet_raft_last_index", "Index of the last entry in the log.", func(f *nodeFigures) float64 { return float64(f.LastIndex) })
	gauge("trivet_raft_unapplied_entries", "Committed entries that are not applied yet.", func(f *nodeFigures) float64 {
		return float64(f.CommitIndex - min(f.CommitIndex, f.AppliedIndex))
	})
	counter("trivet_raft_leader_changes_total", "Leader changes observed.", func(f *nodeFigures) uint64 { return f.LeaderChanges })
	counter("trivet_raft_elections_started_total", "Elections started by this member.", func(f *nodeFigures) uint64 { return f.Elections })
	counter("trivet_raft_leaders_replaced_total", "Elections started because a quorum found the leader down or unresponsive.", func(f *nodeFigures) uint64 { return f.Replacements })
	counter("trivet_raft_elections_won_total", "Elections won by this member.", func(f *nodeFigures) uint64 { return f.Wins })
	peer := func(name, help string, value func(raftnode.PeerStats) float64) {
		row(prometheus.GaugeValue, name, help, func(f *nodeFigures, emit func(float64, ...string)) {
			for _, p := range f.Peers {
				emit(value(p), p.ID)
			}
		}, "peer")
	}
	peer("trivet_raft_peer_applied_index", "On the leader: the peer's last reported applied index.", func(p raftnode.PeerStats) float64 { return float64(p.AppliedIndex) })
	peer("trivet_raft_peer_lag_entries", "On the leader: committed entries that the peer had not applied at its last report.", func(p raftnode.PeerStats) float64 { return float64(p.Lag) })
	peer("trivet_raft_peer_last_contact_seconds", "On the leader: time since the peer's last report, which is due every second.", func(p raftnode.PeerStats) float64 { return p.LastContact.Seconds() })

	gauge("trivet_raft_voters", "Number of voting members.", func(f *nodeFigures) float64 { return float64(f.Voters) })
	known := func(name, help string, value func(*nodeFigures) (float64, bool)) {
		row(prometheus.GaugeValue, name, help, func(f *nodeFigures, emit func(float64, ...string)) {
			if v, ok := value(f); ok {
				emit(v)
			}
		})
	}
	known("trivet_raft_leader_round_trip_seconds", "On followers: latest round-trip time to the leader, measured every second.",
		func(f *nodeFigures) (float64, bool) { return f.LeaderRoundTrip.Seconds(), f.LeaderRoundTrip > 0 })
	known("trivet_disk_free_bytes", "Available space on the data directory's file system.",
		func(f *nodeFigures) (float64, bool) { return float64(f.DiskFree), f.DiskSize > 0 })
	known("trivet_memory_limit_bytes", "Memory that the member may use: the least of RAM, its cgroup limit and GOMEMLIMIT.",
		func(f *nodeFigures) (float64, bool) { return float64(f.MemoryLimit), f.MemoryLimit > 0 })
	known("trivet_capacity_bytes", "Live data that the member's memory limit and disk size can safely hold.", func(f *nodeFigures) (float64, bool) {
		return float64(f.state.CapacityOf(f.MemoryLimit, f.DiskSize)), f.MemoryLimit > 0 || f.DiskSize >= sizing.MinDisk
	})
	known("trivet_disk_size_bytes", "Size of the data directory's file system.", func(f *nodeFigures) (float64, bool) { return float64(f.DiskSize), f.DiskSize > 0 })

	gauge("trivet_proposals_pending", "Queued and in-flight commands, including forwarded ones.", func(f *nodeFigures) float64 { return float64(f.Pending) })
	gauge("trivet_proposals_pending_bytes", "Size of queued and in-flight commands.", func(f *nodeFigures) float64 { return float64(f.PendingBytes) })
	counter("trivet_proposals_committed_total", "Commands from this member's clients that were applied, whatever their result.", func(f *nodeFigures) uint64 { return f.ProposalsCommitted })
	row(prometheus.CounterValue, "trivet_proposals_failed_total", "Commands from this member's clients that were not applied or have an unknown outcome, by reason.",
		func(f *nodeFigures, emit func(float64, ...string)) {
			for why, count := range f.ProposalsFailed {
				emit(float64(count), why.String())
			}
		}, "reason")
	counter("trivet_proposals_retried_total", "Commands requeued for a retry.", func(f *nodeFigures) uint64 { return f.Retried })
	counter("trivet_proposals_forwarded_total", "Commands forwarded to the leader.", func(f *nodeFigures) uint64 { return f.Forwarded })
	counter("trivet_proposals_received_total", "Commands forwarded to this member by others.", func(f *nodeFigures) uint64 { return f.Received })
	counter("trivet_forwards_total", "Requests that forwarded commands to the leader.", func(f *nodeFigures) uint64 { return f.Forwards })
	counter("trivet_groups_held_total", "Deprecated: always 0.", func(f *nodeFigures) uint64 { return f.Held })
	gauge("trivet_processors_crowded", "Deprecated: always 0.", func(f *nodeFigures) float64 { return bit(f.Crowded) })
	histogram("trivet_entry_commands", "Commands per log entry proposed as leader.", func(f *nodeFigures) raftnode.Histogram { return f.EntryCommands })
	histogram("trivet_entry_size_bytes", "Size of log entries proposed as leader.", func(f *nodeFigures) raftnode.Histogram { return f.EntryBytes })

	histogram("trivet_log_append_duration_seconds", "Latency of log writes, including fsync.", func(f *nodeFigures) raftnode.Histogram { return f.AppendSeconds })
	gauge("trivet_log_direct", "1 if the log is written by io_uring, 0 if it goes through the page cache.", func(f *nodeFigures) float64 { return bit(f.LogDirect) })
	counter("trivet_log_appended_entries_total", "Entries written to the log.", func(f *nodeFigures) uint64 { return f.AppendedEntries })
	counter("trivet_log_appended_bytes_total", "Bytes of the entries written to the log.", func(f *nodeFigures) uint64 { return f.AppendedBytes })
	histogram("trivet_apply_duration_seconds", "Time to apply one log entry.", func(f *nodeFigures) raftnode.Histogram { return f.ApplySeconds })
	counter("trivet_applied_commands_total", "Commands applied.", func(f *nodeFigures) uint64 { return f.AppliedCommands })
	histogram("trivet_snapshot_duration_seconds", "Time to take a snapshot.", func(f *nodeFigures) raftnode.Histogram { return f.SnapshotSeconds })
	counter("trivet_snapshot_copied_bytes_total", "Unchanged bytes that snapshots copied from their predecessors.", func(f *nodeFigures) uint64 { return f.SnapshotCopiedBytes })
	counter("trivet_snapshot_failures_total", "Failed snapshots.", func(f *nodeFigures) uint64 { return f.SnapshotFailures })
	gauge("trivet_snapshot_unloadable", "1 while new snapshots fail verification and the log cannot be compacted, otherwise 0.", func(f *nodeFigures) float64 { return bit(f.SnapshotUnloadable) })
	counter("trivet_snapshots_restored_total", "Snapshots loaded at startup or from the leader.", func(f *nodeFigures) uint64 { return f.SnapshotsRestored })
	gauge("trivet_log_since_snapshot_bytes", "Size of the log since the latest snapshot, which a restart replays.", func(f *nodeFigures) float64 { return float64(f.BytesSinceSnapshot) })
	gauge("trivet_snapshot_size_bytes", "Size of the newest snapshot on disk.", func(f *nodeFigures) float64 { return float64(f.SnapshotBytes) })

	outcome := func(name, help string, done, failed func(*nodeFigures) uint64) {
		row(prometheus.CounterValue, name, help, func(f *nodeFigures, emit func(float64, ...string)) {
			emit(float64(done(f)), "done")
			emit(float64(failed(f)), "failed")
		}, "result")
	}
	outcome("trivet_read_index_confirmations_total", "Rounds in which the leader confirmed its term with the voters, by result.",
		func(f *nodeFigures) uint64 { return f.Confirmations }, func(f *nodeFigures) uint64 { return f.ConfirmationsFailed })
	counter("trivet_read_index_confirmed_by_asker_total", "Read indexes served without a round, because the leader and the requester form a quorum.", func(f *nodeFigures) uint64 { return f.ConfirmedByAsker })
	outcome("trivet_read_index_requests_total", "Read-index requests to the leader, by result. Each serves all waiting reads, or polls the commit index.",
		func(f *nodeFigures) uint64 { return f.Asks }, func(f *nodeFigures) uint64 { return f.AsksFailed })
	row(prometheus.CounterValue, "trivet_reads_total", "Reads served, by consistency level. A batch counts as one.",
		func(f *nodeFigures, emit func(float64, ...string)) {
			for c, count := range f.Reads {
				emit(float64(count), consistencies[c])
			}
		}, "consistency")
	row(prometheus.CounterValue, "trivet_read_failures_total", "Reads that could not reach the requested consistency, by error code.",
		func(f *nodeFigures, emit func(float64, ...string)) {
			for code, count := range f.ReadsFailed {
				emit(float64(count), code.Info().Name)
			}
		}, "code")
	histogram("trivet_bounded_read_staleness_seconds", "Upper bound on the state's age when a bounded read was served without a confirmation.", func(f *nodeFigures) raftnode.Histogram { return f.BoundedStaleness })
	row(prometheus.GaugeValue, "trivet_state_staleness_seconds", "Upper bound on the state's age; absent until the first confirmation.",
		func(f *nodeFigures, emit func(float64, ...string)) {
			if f.Proven {
				emit(f.Staleness.Seconds())
			}
		})

	counter("trivet_state_hash_comparisons_total", "Comparisons of the state's hash with the leader's, or with a follower's.", func(f *nodeFigures) uint64 { return f.HashComparisons })
	counter("trivet_state_hash_mismatches_total", "State hash comparisons that found a mismatch.", func(f *nodeFigures) uint64 { return f.HashMismatches })
	gauge("trivet_state_diverged", "1 if the member took itself out of service because its state diverged, otherwise 0.", func(f *nodeFigures) float64 { return bit(f.Diverged) })

	state := func(name, help string, value func(*store.Stats) uint64) {
		gauge(name, help, func(f *nodeFigures) float64 { return float64(value(&f.state)) })
	}
	state("trivet_revision", "Current revision.", func(s *store.Stats) uint64 { return s.Revision })
	state("trivet_state_level", "Feature level of the cluster.", func(s *store.Stats) uint64 { return s.Settings.Level })
	state("trivet_compact_revision", "The oldest revision that can be read.", func(s *store.Stats) uint64 { return s.CompactRevision })
	state("trivet_history_revisions", "Revisions retained in the history.", func(s *store.Stats) uint64 { return s.HistoryRevisions })
	state("trivet_history_bytes", "Size of the retained history.", func(s *store.Stats) uint64 { return s.HistoryBytes })
	state("trivet_keys", "Live keys.", func(s *store.Stats) uint64 { return s.Keys })
	state("trivet_data_bytes", "Size of live data. The quota limits it, apart from what retries of jobs add.", func(s *store.Stats) uint64 { return s.Bytes })
	state("trivet_history_limit_bytes", "Maximum size of the history.", func(s *store.Stats) uint64 { return s.Settings.HistoryLimit() })
	state("trivet_quota_bytes", "Maximum size of live data; 0 for no limit.", func(s *store.Stats) uint64 { return s.Quota() })
	state("trivet_reserved_bytes", "Memory reserved beyond the live data for retries of jobs, queues, TTLs and large values. It lowers an automatic quota.", func(s *store.Stats) uint64 { return s.ReservedBytes })
	state("trivet_leases", "Leases, including those of locks and of keys with a TTL.", func(s *store.Stats) uint64 { return s.Leases })
	state("trivet_locks", "Locks currently held.", func(s *store.Stats) uint64 { return s.Locks })
	state("trivet_lock_waiters", "Waiters queued for locks.", func(s *store.Stats) uint64 { return s.Waiters })
	state("trivet_sessions", "Open sessions, including the members' own.", func(s *store.Stats) uint64 { return s.Sessions })
	state("trivet_remembered_answers", "Responses remembered for retries, under sessions and idempotency keys.", func(s *store.Stats) uint64 { return s.Answers })
	state("trivet_remembered_answer_bytes", "Size of the responses remembered for retries.", func(s *store.Stats) uint64 { return s.AnswerBytes })
	gauge("trivet_replicated_clock_seconds", "The replicated clock, which drives expiry.", func(f *nodeFigures) float64 { return float64(f.state.ClockMS) / 1000 })
	poolRows(row)
	dataRows(row)
	quotaRows(row)
	gauge("trivet_watchers", "Open watchers on this member.", func(f *nodeFigures) float64 { return float64(f.watchers) })
	return c
}

func bit(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func (c *nodeCollector) Describe(ch chan<- *prometheus.Desc) {
	for i := range c.rows {
		ch <- c.rows[i].desc
	}
}

func (c *nodeCollector) Collect(ch chan<- prometheus.Metric) {
	node := c.s.node
	f := &nodeFigures{
		Stats:    node.Stats(),
		state:    node.Store().Stats(),
		watchers: node.Store().Watchers(),
		uptime:   node.Status().Uptime.Seconds(),
		draining: c.s.leaving.Load() || c.s.draining.Load(),
	}
	if data := node.Store(); !data.Loading() { // or the scrape would wait
		f.pools, f.queues, f.indexes, f.quotas = poolsNow(data), queuesNow(data), indexesNow(data), quotasNow(data)
	}
	for i := range c.rows {
		r := &c.rows[i]
		if r.histogram != nil {
			h := r.histogram(f)
			buckets := make(map[float64]uint64, len(h.Bounds))
			for i, bound := range h.Bounds {
				buckets[bound] = h.Counts[i]
			}
			ch <- prometheus.MustNewConstHistogram(r.desc, h.Count, h.Sum, buckets)
			continue
		}
		r.collect(f, func(value float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(r.desc, r.kind, value, labels...)
		})
	}
}
