# Alerts for Prometheus. They expect one job for the members of each cluster, whose name begins with "trivet".
# docs/reference/symptoms.md says what to do for each.
groups:
  - name: trivet
    rules:
      # A job such as trivet-shop counts once it has reported a member's metrics. A job such as trivet-haproxy never does.
      # The Helm chart's jobs end in ".members", and count at once.
      - record: instance:trivet:up
        expr: up{job=~"trivet|trivet.*[.]members"} or (up{job=~"trivet.+"} and on (job) max_over_time(trivet_raft_voters[1d]))
      - alert: TrivetNoLeader
        expr: max by (job) (trivet_raft_has_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "The cluster has no leader: writes and linearizable reads fail."}
      # A cluster on Kubernetes that has no pods has no targets either. After you uninstall one, silence its job for a day.
      - alert: TrivetNobodyAnswers
        expr: >-
          max by (job) (instance:trivet:up) == 0
          or (0 * max by (job) (max_over_time(instance:trivet:up{job=~".*[.]members"}[1d])) unless max by (job) (instance:trivet:up))
          or (absent(up{job="trivet"}) unless on () (instance:trivet:up or max_over_time(instance:trivet:up{job=~".*[.]members"}[1d])))
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Prometheus cannot scrape any member."}
      - alert: TrivetTwoLeaders
        expr: sum by (job) (trivet_raft_is_leader) > 1 or max by (job) (trivet_split_brain) == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The members of this job belong to more than one cluster."}
      - alert: TrivetMemberDown
        expr: instance:trivet:up == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is down."}
      - alert: TrivetNoFurtherLoss
        expr: count by (job) (instance:trivet:up == 0) >= on (job) max by (job) (floor((trivet_raft_voters - 1) / 2))
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "One more member failure will cause a loss of quorum."}
      - alert: TrivetStateDiverged
        expr: max by (job, instance) (trivet_state_diverged) == 1 or increase(trivet_state_hash_mismatches_total[10m]) > 0
        labels: {severity: critical}
        annotations: {summary: "The state of {{ $labels.instance }} has diverged."}
      - alert: TrivetLeaderChanges
        expr: max by (job) (increase(trivet_raft_leader_changes_total[15m])) >= 4
        labels: {severity: warning}
        annotations: {summary: "The leader changes frequently. Check disk latency, CPU load and the network."}
      - alert: TrivetMemberSlow
        expr: max_over_time(trivet_member_slow[2m]) == 1
        for: 3m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is much slower than the other members ({{ $labels.cause }}), and declines leadership. Unless the cause is link, it reports not ready."}
      - alert: TrivetDiskSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(trivet_log_append_duration_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Writes to the log of {{ $labels.instance }} take more than 50 ms."}
      - alert: TrivetDiskFull
        expr: trivet_disk_free_bytes / trivet_disk_size_bytes < 0.1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.instance }} is nearly full. A member whose disk is full stops."}
      - alert: TrivetMemberBehind
        expr: max by (job, peer) (trivet_raft_peer_lag_entries) > 10000 or max by (job, peer) (trivet_raft_peer_last_contact_seconds) > 10
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Member {{ $labels.peer }} is lagging or unresponsive."}
      - alert: TrivetWritesFail
        expr: sum by (job, reason) (rate(trivet_proposals_failed_total[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Writes fail ({{ $labels.reason }})."}
      - alert: TrivetRequestsRefused
        expr: sum by (job, reason) (rate(trivet_http_refused_total[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Requests are refused: there are too many {{ $labels.reason }}."}
      - alert: TrivetHeavyUser
        expr: max by (job, resource, name) (trivet_heavy_user_ratio)
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Token name {{ or $labels.name \"(none)\" }} holds {{ $value | humanizePercentage }} of the limit on {{ $labels.resource }}."}
      # Evictable keys normally fill their quota. trivet doctor ignores them too.
      - alert: TrivetQuota
        expr: >-
          max by (job, prefix) (
          (trivet_data_bytes - trivet_evictable_bytes) / (trivet_quota_bytes > 0) or
          (trivet_prefix_bytes - trivet_prefix_evictable_bytes) / trivet_prefix_quota_bytes) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "More than 80 % of the quota{{ with $labels.prefix }} of {{ . }}{{ end }} is used. Beyond it, writes fail."}
      - alert: TrivetChildQuota
        expr: max by (job, prefix) (trivet_prefix_children_near_quota) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Children of {{ $labels.prefix }} that use at least 80 % of their quota: {{ $value }}. trivet usage {{ $labels.prefix }} lists them."}
      - alert: TrivetCapacity
        expr: (trivet_data_bytes - trivet_evictable_bytes) / trivet_capacity_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The data that cannot be evicted exceeds 80 % of what the memory and disk of {{ $labels.instance }} can hold."}
      - alert: TrivetQueueBacklog
        expr: min by (job, queue) (trivet_queue_oldest_blocked_seconds > trivet_queue_oldest_ready_seconds or trivet_queue_oldest_ready_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A job of queue {{ $labels.queue }} has waited {{ $value | humanizeDuration }} for a worker or for its group."}
      - alert: TrivetDeadLetters
        expr: max by (job, queue) (trivet_queue_jobs{state="dead"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Queue {{ $labels.queue }} has {{ $value }} jobs that exhausted their attempts."}
      # Pools are judged by the leader's state, because that of an isolated member is old.
      - alert: TrivetPoolEmpty
        expr: sum by (job, pool) (trivet_pool_instances and on (job, instance) trivet_raft_is_leader == 1) == 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Pool {{ $labels.pool }} has no instances."}
      - alert: TrivetPoolUnowned
        expr: >-
          max by (job, pool) (trivet_pool_partitions{state="free"} and on (job, instance) trivet_raft_is_leader == 1) > 0
          and on (job, pool) (trivet_pool_instances and on (job, instance) trivet_raft_is_leader == 1) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} partitions of pool {{ $labels.pool }} have no owner."}
      - alert: TrivetIndexFailed
        expr: max by (job, index) (trivet_index_state{state="failed"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Index {{ $labels.index }} failed to build. It serves no queries and enforces no uniqueness."}
      - alert: TrivetIndexSkipsDocuments
        expr: max by (job, index) (trivet_index_skipped_documents) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Index {{ $labels.index }} skips {{ $value }} documents. Its queries do not find them."}
      - alert: TrivetOpenFiles
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) instance:trivet:up
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is close to its open file limit."}
      - alert: TrivetSnapshotsFail
        expr: increase(trivet_snapshot_failures_total[1h]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has failed to write or read a snapshot."}
      - alert: TrivetSnapshotUnloadable
        expr: trivet_snapshot_unloadable == 1
        labels: {severity: critical}
        annotations: {summary: "The snapshots of {{ $labels.instance }} fail verification, so its log grows and new backups may not load."}
      - alert: TrivetCertificateEnds
        expr: trivet_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The certificate of {{ $labels.instance }} expires within two weeks."}
      - alert: TrivetTokenExpires
        expr: min by (job) (trivet_token_remaining_seconds) < 7 * 86400
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "An API token of {{ $labels.job }} expires within a week."}
      # Backups are judged by target. A bucket is as recent as the best process that writes to it, but the same directory
      # name on two machines may be two disks. abs() keeps a timestamp in the future from silencing an alert.
      - record: target:trivet_backup_covered:age_seconds
        expr: >-
          min by (target) (abs(time() - trivet_backup_covered_timestamp_seconds{target=~"s3://.*"}))
          or min by (instance, target) (abs(time() - trivet_backup_covered_timestamp_seconds{target!~"s3://.*"}))
      # Remove this rule if you do not use trivet backup run. After you retire a target, silence it for a week.
      - alert: TrivetBackupAbsent
        expr: >-
          (max_over_time(target:trivet_backup_covered:age_seconds{target!=""}[7d]) unless target:trivet_backup_covered:age_seconds)
          or up{job=~"trivet.*-backup"} == 0
          or on () absent(trivet_backup_covered_timestamp_seconds)
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "No backup process is reporting metrics{{ with $labels.target }} for {{ . }}{{ end }}{{ with $labels.instance }} on {{ . }}{{ end }}."}
      - alert: TrivetBackupOld
        expr: target:trivet_backup_covered:age_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Recent writes cannot be restored from the backup{{ with $labels.target }} in {{ . }}{{ end }}{{ with $labels.instance }} on {{ . }}{{ end }}."}
      - alert: TrivetBackupNotVerified
        expr: >-
          (min by (target) (abs(time() - trivet_backup_last_verified_timestamp_seconds{target=~"s3://.*"}))
          or min by (instance, target) (abs(time() - trivet_backup_last_verified_timestamp_seconds{target!~"s3://.*"}))) > 43200
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "No snapshot from the last twelve hours has been verified{{ with $labels.target }} in {{ . }}{{ end }}{{ with $labels.instance }} on {{ . }}{{ end }}."}
      # The second term catches a failure before the first scrape.
      - alert: TrivetBackupCheckFailed
        expr: >-
          increase(trivet_backup_failed_checks_total[1h]) > 0
          or (trivet_backup_failed_checks_total > 0 unless ignoring (archive) trivet_backup_failed_checks_total offset 1h)
        labels: {severity: warning}
        annotations: {summary: "The backup archive {{ $labels.archive }} has missing or corrupt objects."}
