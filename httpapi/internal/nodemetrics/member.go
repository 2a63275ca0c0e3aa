package nodemetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"trivet/internal/sizing"
	"trivet/raftnode"
	"trivet/store"
)

// defineMember defines the metrics of the process, Raft, the log and the state as a whole.
func (c *Collector) defineMember() {
	gauge := func(name, help string, value func(*sample) float64) {
		c.define(prometheus.GaugeValue, name, help, func(s *sample, emit func(float64, ...string)) { emit(value(s)) })
	}
	counter := func(name, help string, value func(*sample) uint64) {
		c.define(prometheus.CounterValue, name, help, func(s *sample, emit func(float64, ...string)) { emit(float64(value(s))) })
	}
	histogram := func(name, help string, value func(*sample) raftnode.Histogram) {
		c.metrics = append(c.metrics, metric{desc: prometheus.NewDesc(name, help, nil, nil), histogram: value})
	}

	gauge("trivet_uptime_seconds", "Time since the member started.", func(s *sample) float64 { return s.uptime })
	gauge("trivet_node_failed", "1 if the member has taken itself out of service, otherwise 0.", func(s *sample) float64 { return bit(s.Failed) })
	c.define(prometheus.GaugeValue, "trivet_member_slow", "1 if the member is much slower than a quorum, by cause: cpu, disk, network, lag or link.", func(s *sample, emit func(float64, ...string)) {
		for _, cause := range []string{"cpu", "disk", "network", "lag", "link"} {
			emit(bit(s.Slow == cause), cause)
		}
	}, "cause")
	gauge("trivet_split_brain", "1 if the member is in contact with another cluster that has the same initial members, otherwise 0.", func(s *sample) float64 { return bit(s.SplitBrain) })
	gauge("trivet_node_draining", "1 if the member is shutting down, otherwise 0.", func(s *sample) float64 { return bit(s.api.Draining) })
	c.define(prometheus.GaugeValue, "trivet_certificate_expiry_timestamp_seconds", "Expiry of the API certificate, in Unix time; absent without TLS.",
		func(s *sample, emit func(float64, ...string)) {
			if s.api.Certificate != nil {
				emit(float64(s.api.Certificate.Leaf.NotAfter.Unix()))
			}
		})
	c.define(prometheus.GaugeValue, "trivet_token_remaining_seconds", "Time until the next API token expires, excluding join tokens; absent if none does.",
		func(s *sample, emit func(float64, ...string)) {
			if s.api.TokenExpires {
				emit(float64(s.api.TokenRemainingMS) / 1000)
			}
		})
	c.define(prometheus.GaugeValue, "trivet_heavy_user_ratio", "Fraction of a resource's limit that a token name holds; only for heavy users of a nearly exhausted resource.",
		func(s *sample, emit func(float64, ...string)) {
			for _, u := range s.api.HeavyUsers {
				emit(float64(u.Held)/float64(u.Limit), u.Resource, u.Name)
			}
		}, "resource", "name")

	gauge("trivet_raft_is_leader", "1 if the member is the active leader, otherwise 0.", func(s *sample) float64 { return bit(s.Leading) })
	gauge("trivet_raft_has_leader", "1 if the member knows a leader, otherwise 0.", func(s *sample) float64 { return bit(s.HasLeader) })
	gauge("trivet_raft_term", "Current Raft term.", func(s *sample) float64 { return float64(s.Term) })
	gauge("trivet_raft_commit_index", "Index of the last log entry known to be committed.", func(s *sample) float64 { return float64(s.CommitIndex) })
	gauge("trivet_raft_applied_index", "Index of the last applied log entry.", func(s *sample) float64 { return float64(s.AppliedIndex) })
	gauge("trivet_raft_last_index", "Index of the last entry in the log.", func(s *sample) float64 { return float64(s.LastIndex) })
	gauge("trivet_raft_unapplied_entries", "Committed entries that are not applied yet.", func(s *sample) float64 {
		return float64(s.CommitIndex - min(s.CommitIndex, s.AppliedIndex))
	})
	counter("trivet_raft_leader_changes_total", "Leader changes observed.", func(s *sample) uint64 { return s.LeaderChanges })
	counter("trivet_raft_elections_started_total", "Elections started by this member.", func(s *sample) uint64 { return s.Elections })
	counter("trivet_raft_leaders_replaced_total", "Elections started because a quorum found the leader down or unresponsive.", func(s *sample) uint64 { return s.Replacements })
	counter("trivet_raft_elections_won_total", "Elections won by this member.", func(s *sample) uint64 { return s.Wins })
	peer := func(name, help string, value func(raftnode.PeerStats) float64) {
		c.define(prometheus.GaugeValue, name, help, func(s *sample, emit func(float64, ...string)) {
			for _, p := range s.Peers {
				emit(value(p), p.ID)
			}
		}, "peer")
	}
	peer("trivet_raft_peer_applied_index", "On the leader: the peer's last reported applied index.", func(p raftnode.PeerStats) float64 { return float64(p.AppliedIndex) })
	peer("trivet_raft_peer_lag_entries", "On the leader: committed entries that the peer had not applied at its last report.", func(p raftnode.PeerStats) float64 { return float64(p.Lag) })
	peer("trivet_raft_peer_last_contact_seconds", "On the leader: time since the peer's last report, which is due every second.", func(p raftnode.PeerStats) float64 { return p.LastContact.Seconds() })

	gauge("trivet_raft_voters", "Number of voting members.", func(s *sample) float64 { return float64(s.Voters) })
	known := func(name, help string, value func(*sample) (float64, bool)) {
		c.define(prometheus.GaugeValue, name, help, func(s *sample, emit func(float64, ...string)) {
			if v, ok := value(s); ok {
				emit(v)
			}
		})
	}
	known("trivet_raft_leader_round_trip_seconds", "On followers: latest round-trip time to the leader, measured every second.",
		func(s *sample) (float64, bool) { return s.LeaderRoundTrip.Seconds(), s.LeaderRoundTrip > 0 })
	known("trivet_disk_free_bytes", "Available space on the data directory's file system.",
		func(s *sample) (float64, bool) { return float64(s.DiskFree), s.DiskSize > 0 })
	known("trivet_memory_limit_bytes", "Memory that the member may use: the least of RAM, its cgroup limit and GOMEMLIMIT.",
		func(s *sample) (float64, bool) { return float64(s.MemoryLimit), s.MemoryLimit > 0 })
	known("trivet_capacity_bytes", "Live data that the member's memory limit and disk size can safely hold.", func(s *sample) (float64, bool) {
		return float64(s.state.CapacityOf(s.MemoryLimit, s.DiskSize)), s.MemoryLimit > 0 || s.DiskSize >= sizing.MinDisk
	})
	known("trivet_disk_size_bytes", "Size of the data directory's file system.", func(s *sample) (float64, bool) { return float64(s.DiskSize), s.DiskSize > 0 })

	gauge("trivet_proposals_pending", "Queued and in-flight commands, including forwarded ones.", func(s *sample) float64 { return float64(s.Pending) })
	gauge("trivet_proposals_pending_bytes", "Size of queued and in-flight commands.", func(s *sample) float64 { return float64(s.PendingBytes) })
	counter("trivet_proposals_committed_total", "Commands from this member's clients that were applied, whatever their result.", func(s *sample) uint64 { return s.ProposalsCommitted })
	c.define(prometheus.CounterValue, "trivet_proposals_failed_total", "Commands from this member's clients that were not applied or have an unknown outcome, by reason.",
		func(s *sample, emit func(float64, ...string)) {
			for why, count := range s.ProposalsFailed {
				emit(float64(count), why.String())
			}
		}, "reason")
	counter("trivet_proposals_retried_total", "Commands requeued for a retry.", func(s *sample) uint64 { return s.Retried })
	counter("trivet_proposals_forwarded_total", "Commands forwarded to the leader.", func(s *sample) uint64 { return s.Forwarded })
	counter("trivet_proposals_received_total", "Commands forwarded to this member by others.", func(s *sample) uint64 { return s.Received })
	counter("trivet_forwards_total", "Requests that forwarded commands to the leader.", func(s *sample) uint64 { return s.Forwards })
	histogram("trivet_entry_commands", "Commands per log entry proposed as leader.", func(s *sample) raftnode.Histogram { return s.EntryCommands })
	histogram("trivet_entry_size_bytes", "Size of log entries proposed as leader.", func(s *sample) raftnode.Histogram { return s.EntryBytes })

	histogram("trivet_log_append_duration_seconds", "Latency of log writes, including fsync.", func(s *sample) raftnode.Histogram { return s.AppendSeconds })
	gauge("trivet_log_direct", "1 if the log is written by io_uring, 0 if it goes through the page cache.", func(s *sample) float64 { return bit(s.LogDirect) })
	counter("trivet_log_appended_entries_total", "Entries written to the log.", func(s *sample) uint64 { return s.AppendedEntries })
	counter("trivet_log_appended_bytes_total", "Bytes of the entries written to the log.", func(s *sample) uint64 { return s.AppendedBytes })
	histogram("trivet_apply_duration_seconds", "Time to apply one log entry.", func(s *sample) raftnode.Histogram { return s.ApplySeconds })
	counter("trivet_applied_commands_total", "Commands applied.", func(s *sample) uint64 { return s.AppliedCommands })
	histogram("trivet_snapshot_duration_seconds", "Time to take a snapshot.", func(s *sample) raftnode.Histogram { return s.SnapshotSeconds })
	counter("trivet_snapshot_copied_bytes_total", "Unchanged bytes that snapshots copied from their predecessors.", func(s *sample) uint64 { return s.SnapshotCopiedBytes })
	counter("trivet_snapshot_failures_total", "Snapshots that could not be written or read.", func(s *sample) uint64 { return s.SnapshotFailures })
	gauge("trivet_snapshot_unloadable", "1 while new snapshots fail verification and the log cannot be compacted, otherwise 0.", func(s *sample) float64 { return bit(s.SnapshotUnloadable) })
	counter("trivet_snapshots_restored_total", "Snapshots loaded at startup or from the leader.", func(s *sample) uint64 { return s.SnapshotsRestored })
	gauge("trivet_log_since_snapshot_bytes", "Size of the log since the latest snapshot, which a restart replays.", func(s *sample) float64 { return float64(s.BytesSinceSnapshot) })
	gauge("trivet_snapshot_size_bytes", "Size of the newest snapshot on disk.", func(s *sample) float64 { return float64(s.SnapshotBytes) })

	outcome := func(name, help string, done, failed func(*sample) uint64) {
		c.define(prometheus.CounterValue, name, help, func(s *sample, emit func(float64, ...string)) {
			emit(float64(done(s)), "done")
			emit(float64(failed(s)), "failed")
		}, "result")
	}
	outcome("trivet_read_index_confirmations_total", "Rounds in which the leader confirmed its term with the voters, by result.",
		func(s *sample) uint64 { return s.Confirmations }, func(s *sample) uint64 { return s.ConfirmationsFailed })
	counter("trivet_read_index_confirmed_by_asker_total", "Read indexes served without a round, because the leader and the requester form a quorum.", func(s *sample) uint64 { return s.ConfirmedByAsker })
	outcome("trivet_read_index_requests_total", "Read-index requests to the leader, by result. Each serves all waiting reads, or polls the commit index.",
		func(s *sample) uint64 { return s.Asks }, func(s *sample) uint64 { return s.AsksFailed })
	c.define(prometheus.CounterValue, "trivet_reads_total", "Reads served, by consistency level. A batch counts as one.",
		func(s *sample, emit func(float64, ...string)) {
			for level, count := range s.Reads {
				emit(float64(count), level.String())
			}
		}, "consistency")
	c.define(prometheus.CounterValue, "trivet_read_failures_total", "Reads that could not reach the requested consistency, by error code.",
		func(s *sample, emit func(float64, ...string)) {
			for code, count := range s.ReadsFailed {
				emit(float64(count), code.Info().Name)
			}
		}, "code")
	histogram("trivet_bounded_read_staleness_seconds", "Upper bound on the state's age when a bounded read was served without a confirmation.", func(s *sample) raftnode.Histogram { return s.BoundedStaleness })
	c.define(prometheus.GaugeValue, "trivet_state_staleness_seconds", "Upper bound on the state's age; absent until the first confirmation.",
		func(s *sample, emit func(float64, ...string)) {
			if s.Proven {
				emit(s.Staleness.Seconds())
			}
		})

	counter("trivet_state_hash_comparisons_total", "Comparisons of the state's hash with the leader's, or with a follower's.", func(s *sample) uint64 { return s.HashComparisons })
	counter("trivet_state_hash_mismatches_total", "State hash comparisons that found a mismatch.", func(s *sample) uint64 { return s.HashMismatches })
	gauge("trivet_state_diverged", "1 if the member took itself out of service because its state diverged, otherwise 0.", func(s *sample) float64 { return bit(s.Diverged) })

	state := func(name, help string, value func(*store.Stats) uint64) {
		gauge(name, help, func(s *sample) float64 { return float64(value(&s.state)) })
	}
	state("trivet_revision", "Current revision.", func(s *store.Stats) uint64 { return s.Revision })
	state("trivet_state_level", "Feature level of the cluster.", func(s *store.Stats) uint64 { return s.Settings.Level })
	state("trivet_compact_revision", "The oldest revision that can be read.", func(s *store.Stats) uint64 { return s.CompactRevision })
	state("trivet_history_revisions", "Revisions retained in the history.", func(s *store.Stats) uint64 { return s.HistoryRevisions })
	state("trivet_history_bytes", "Size of the retained history.", func(s *store.Stats) uint64 { return s.HistoryBytes })
	state("trivet_keys", "Live keys.", func(s *store.Stats) uint64 { return s.Keys })
	state("trivet_data_bytes", "Size of live data. The quota limits it, apart from what retries of jobs add.", func(s *store.Stats) uint64 { return s.Bytes })
	state("trivet_evictable_bytes", "The part of the live data that evictable keys hold.", func(s *store.Stats) uint64 { return s.EvictableBytes })
	counter("trivet_evictions_total", "Keys that were evicted to make room.", func(s *sample) uint64 { return s.work.Evictions })
	counter("trivet_reported_reads_total", "Reads of evictable keys that any member reported through the log, to delay their eviction.", func(s *sample) uint64 { return s.work.ReportedReads })
	state("trivet_history_limit_bytes", "Maximum size of the history.", func(s *store.Stats) uint64 { return s.Settings.HistoryLimit() })
	state("trivet_quota_bytes", "Maximum size of live data; 0 for no limit.", func(s *store.Stats) uint64 { return s.Quota() })
	state("trivet_reserved_bytes", "Memory reserved beyond the live data for retries of jobs, queues, TTLs and large values. It lowers an automatic quota.", func(s *store.Stats) uint64 { return s.ReservedBytes })
	state("trivet_leases", "Leases, including those of locks and of keys with a TTL.", func(s *store.Stats) uint64 { return s.Leases })
	state("trivet_locks", "Locks currently held.", func(s *store.Stats) uint64 { return s.Locks })
	state("trivet_lock_waiters", "Waiters queued for locks.", func(s *store.Stats) uint64 { return s.Waiters })
	state("trivet_sessions", "Open sessions, including the members' own.", func(s *store.Stats) uint64 { return s.Sessions })
	state("trivet_remembered_answers", "Responses remembered for retries, under sessions and idempotency keys.", func(s *store.Stats) uint64 { return s.Answers })
	state("trivet_remembered_answer_bytes", "Size of the responses remembered for retries.", func(s *store.Stats) uint64 { return s.AnswerBytes })
	gauge("trivet_replicated_clock_seconds", "The replicated clock, which drives expiry.", func(s *sample) float64 { return float64(s.state.ClockMS) / 1000 })
	gauge("trivet_watchers", "Open watchers on this member.", func(s *sample) float64 { return float64(s.watchers) })
}
