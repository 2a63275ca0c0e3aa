# For promtool test rules, which make alerts runs.
rule_files: [trivet.rules.yml]
evaluation_interval: 1m
tests:
  - name: pools that stay empty or unowned, and deployments that do not
    interval: 1m
    input_series:
      - {series: 'trivet_raft_is_leader{job="trivet",instance="a"}', values: 1x20}
      - {series: 'trivet_raft_is_leader{job="trivet",instance="isolated"}', values: 0x20}
      - {series: 'trivet_pool_instances{job="trivet",instance="a",pool="empty",state="ready"}', values: 0x20}
      - {series: 'trivet_pool_partitions{job="trivet",instance="a",pool="empty",state="free"}', values: 256x20}
      - {series: 'trivet_pool_instances{job="trivet",instance="isolated",pool="empty",state="ready"}', values: 3x20}
      - {series: 'trivet_pool_instances{job="trivet",instance="a",pool="drained",state="ready"}', values: 0x20}
      - {series: 'trivet_pool_instances{job="trivet",instance="a",pool="drained",state="draining"}', values: 2x20}
      - {series: 'trivet_pool_partitions{job="trivet",instance="a",pool="drained",state="free"}', values: 256x20}
      - {series: 'trivet_pool_instances{job="trivet",instance="a",pool="recreated",state="ready"}', values: 3x15 0x4 3}
      - {series: 'trivet_pool_partitions{job="trivet",instance="a",pool="recreated",state="free"}', values: 0x15 256x4 0}
      - {series: 'trivet_pool_instances{job="trivet",instance="a",pool="rolling",state="ready"}', values: 2x20}
      - {series: 'trivet_pool_instances{job="trivet",instance="a",pool="rolling",state="draining"}', values: 1x20}
      - {series: 'trivet_pool_partitions{job="trivet",instance="a",pool="rolling",state="releasing"}', values: 80x20}
      - {series: 'trivet_pool_partitions{job="trivet",instance="a",pool="rolling",state="free"}', values: 0x20}
      - {series: 'trivet_pool_instances{job="trivet",instance="isolated",pool="rolling",state="ready"}', values: 0x20}
      - {series: 'trivet_pool_partitions{job="trivet",instance="isolated",pool="rolling",state="free"}', values: 256x20}
    promql_expr_test:
      - expr: group by (alertname, pool) (max_over_time(ALERTS{alertname=~"TrivetPool.*", alertstate="firing"}[30m]))
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="TrivetPoolEmpty",pool="empty"}', value: 1}
          - {labels: '{alertname="TrivetPoolUnowned",pool="drained"}', value: 1}
  - name: a prefix is healthy if evictable keys fill it, whatever its name
    interval: 1m
    input_series:
      - {series: 'trivet_prefix_bytes{prefix="cache/"}', values: 95x20}
      - {series: 'trivet_prefix_evictable_bytes{prefix="cache/"}', values: 0x20}
      - {series: 'trivet_prefix_quota_bytes{prefix="cache/"}', values: 100x20}
      - {series: 'trivet_prefix_bytes{prefix="pages/"}', values: 95x20}
      - {series: 'trivet_prefix_evictable_bytes{prefix="pages/"}', values: 90x20}
      - {series: 'trivet_prefix_quota_bytes{prefix="pages/"}', values: 100x20}
      - {series: trivet_data_bytes, values: 95x20}
      - {series: trivet_evictable_bytes, values: 25x20}
      - {series: trivet_quota_bytes, values: 100x20}
      - {series: trivet_capacity_bytes, values: 100x20}
      - {series: 'trivet_data_bytes{instance="small"}', values: 95x20}
      - {series: 'trivet_evictable_bytes{instance="small"}', values: 25x20}
      - {series: 'trivet_capacity_bytes{instance="small"}', values: 80x20}
      - {series: 'trivet_prefix_children_near_quota{prefix="cache/"}', values: 3x20}
      - {series: 'trivet_prefix_children_near_quota{prefix="comments/"}', values: 3x20}
      - {series: 'trivet_prefix_children_near_quota{prefix="tickets/"}', values: 0x20}
    promql_expr_test:
      - expr: group by (prefix) (ALERTS{alertname="TrivetChildQuota", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{prefix="cache/"}', value: 1}
          - {labels: '{prefix="comments/"}', value: 1}
      - expr: group by (prefix) (ALERTS{alertname="TrivetQuota", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{prefix="cache/"}', value: 1}
      - expr: group by (instance) (ALERTS{alertname="TrivetCapacity", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{instance="small"}', value: 1}
  - name: the jobs of named Helm releases, beside a job that has no members
    interval: 1m
    input_series:
      - {series: 'up{job="trivet-shop",instance="a"}', values: 1x20}
      - {series: 'up{job="trivet-shop",instance="b"}', values: 0x20}
      - {series: 'trivet_raft_voters{job="trivet-shop",instance="a"}', values: 3x20}
      - {series: 'process_open_fds{job="trivet-shop",instance="a"}', values: 90x20}
      - {series: 'process_max_fds{job="trivet-shop",instance="a"}', values: 100x20}
      - {series: 'up{job="trivet-shop-backup",instance="backup"}', values: 0x20}
      - {series: 'up{job="trivetlost",instance="a"}', values: 1 0x20}
      - {series: 'trivet_raft_voters{job="trivetlost",instance="a"}', values: 3 stale}
      - {series: 'up{job="trivet-haproxy",instance="lb"}', values: 0x20}
      - {series: 'process_open_fds{job="trivet-haproxy",instance="lb"}', values: 90x20}
      - {series: 'process_max_fds{job="trivet-haproxy",instance="lb"}', values: 100x20}
    promql_expr_test:
      - expr: &firing group by (alertname, job) (ALERTS{job!="", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TrivetMemberDown",job="trivet-shop"}', value: 1}
          - {labels: '{alertname="TrivetNoFurtherLoss",job="trivet-shop"}', value: 1}
          - {labels: '{alertname="TrivetOpenFiles",job="trivet-shop"}', value: 1}
          - {labels: '{alertname="TrivetBackupAbsent",job="trivet-shop-backup"}', value: 1}
          - {labels: '{alertname="TrivetMemberDown",job="trivetlost"}', value: 1}
          - {labels: '{alertname="TrivetNobodyAnswers",job="trivetlost"}', value: 1}
  - name: releases in several namespaces, one of which is healthy
    interval: 1m
    input_series:
      - {series: 'up{job="trivet.staging.members",instance="trivet-0"}', values: 1x20}
      - {series: 'up{job="trivet.new.members",instance="trivet-0"}', values: 0x20}
      - {series: 'up{job="trivet.podless.members",instance="trivet-0"}', values: 1x4 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TrivetMemberDown",job="trivet.new.members"}', value: 1}
          - {labels: '{alertname="TrivetNobodyAnswers",job="trivet.new.members"}', value: 1}
          - {labels: '{alertname="TrivetNobodyAnswers",job="trivet.podless.members"}', value: 1}
  - name: a release that Prometheus has never scraped
    interval: 1m
    input_series:
      - {series: 'up{job="trivet-shop",instance="a"}', values: 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TrivetNobodyAnswers",job="trivet"}', value: 1}
