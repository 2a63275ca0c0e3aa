# For promtool test rules, which make alerts runs: a healthy backup never hides a dead one, unless both write to one bucket.
rule_files: [trivet.rules.yml]
evaluation_interval: 1m
tests:
  - name: stuck processes
    interval: 1m
    input_series:
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="a",target="s3://staging"}', values: 0+60x20}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="a",target="s3://production"}', values: 0x20}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="a",target="s3://shared"}', values: 0+60x20}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="b",target="s3://shared"}', values: 0x20}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="a",target="/mnt/backups"}', values: 0+60x20}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="b",target="/mnt/backups"}', values: 0x20}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="healthy-0.6"}', values: 0+60x20}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="stuck-0.6"}', values: 0x20}
    promql_expr_test:
      - expr: &firing group by (alertname, instance, target) (ALERTS{alertname=~"TrivetBackup.*", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TrivetBackupOld",target="s3://production"}', value: 1}
          - {labels: '{alertname="TrivetBackupOld",instance="b",target="/mnt/backups"}', value: 1}
          - {labels: '{alertname="TrivetBackupOld",instance="stuck-0.6"}', value: 1}
  - name: metrics that disappear, or never appear
    interval: 1m
    input_series:
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="a",target="s3://production"}', values: 0 60 stale}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="old-pod",target="s3://moved"}', values: 0 60 stale}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="new-pod",target="s3://moved"}', values: _ _ 120+60x20}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="upgraded"}', values: 0 60 stale}
      - {series: 'trivet_backup_covered_timestamp_seconds{instance="upgraded",target="/mnt/backups"}', values: _ _ 120+60x20}
      - {series: 'up{job="trivet-backup",instance="never"}', values: 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TrivetBackupAbsent",target="s3://production"}', value: 1}
          - {labels: '{alertname="TrivetBackupAbsent",instance="never"}', value: 1}
