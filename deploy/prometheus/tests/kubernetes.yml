# promtool test rules deploy/prometheus/tests/kubernetes.yml
# The series have the labels that the Prometheus operator gives them: the job is the name of the release.
# Each test lists all alerts that fire.
rule_files:
  - ../rules/anneal.yml
evaluation_interval: 1m
tests:
  - name: a node is down, under any job name, and other programs raise no alert
    interval: 1m
    input_series:
      # This pod has never answered.
      - series: 'up{namespace="shop", job="sessions", pod="sessions-0", instance="10.0.0.1:8801"}'
        values: '0x10'
      - series: 'up{job="carts", instance="a:9000"}'
        values: '1x4 0x5'
      - series: 'anneal_cluster_members{job="carts", instance="a:9000"}'
        values: '3x4 stale'
      - series: 'up{namespace="shop", job="web", pod="web-0", instance="10.0.0.2:8080"}'
        values: '1 0 1 0 1 0x5'
      - series: 'up{namespace="shop", job="cron", pod="cron-0", instance="10.0.0.3:8080"}'
        values: '1 stale'
    promql_expr_test:
      - expr: &firing count without (alertstate, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { value: 1, labels: '{alertname="AnnealNodeDown", namespace="shop", job="sessions", pod="sessions-0"}' }
          - { value: 1, labels: '{alertname="AnnealNodeDown", job="carts"}' }

  - name: all pods of one cluster vanish, while those of another get new addresses
    interval: 1m
    input_series:
      - series: 'up{namespace="shop", job="sessions", pod="sessions-0", instance="10.0.0.1:8801"}'
        values: '1x4 stale'
      - series: 'up{namespace="staging", job="sessions", pod="sessions-0", instance="10.0.0.2:8801"}'
        values: '1x4 stale'
      - series: 'up{namespace="staging", job="sessions", pod="sessions-0", instance="10.0.0.3:8801"}'
        values: '_x6 1x120'
    promql_expr_test:
      - { expr: *firing, eval_time: 6m, exp_samples: [] }
      - expr: *firing
        eval_time: 8m
        exp_samples: &gone
          - { value: 1, labels: '{alertname="AnnealClusterGone", namespace="shop", job="sessions"}' }
      - { expr: *firing, eval_time: 2h, exp_samples: *gone }

  - name: a crash loop fires, and a single restart does not
    interval: 30s
    input_series:
      # This pod is back before the next scrape.
      - series: 'anneal_process_start_time_seconds{namespace="shop", job="sessions", pod="sessions-0", instance="10.0.0.1:8801"}'
        values: '0x3 120x3 240x3 360x120'
      # This pod misses a scrape each time, which is too short for AnnealNodeDown.
      - series: 'up{namespace="shop", job="sessions", pod="sessions-1", instance="10.0.0.2:8801"}'
        values: '1 1 0 1 1 1 0 1 1 1 0 1x120'
      - series: 'up{namespace="shop", job="sessions", pod="sessions-2", instance="10.0.0.3:8801"}'
        values: '1 1 0 1x120'
      - series: 'anneal_process_start_time_seconds{namespace="shop", job="sessions", pod="sessions-2", instance="10.0.0.3:8801"}'
        values: '0 0 stale 90x120'
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { value: 1, labels: '{alertname="AnnealCrashLoop", namespace="shop", job="sessions", pod="sessions-0"}' }
          - { value: 1, labels: '{alertname="AnnealCrashLoop", namespace="shop", job="sessions", pod="sessions-1"}' }
      - { expr: *firing, eval_time: 45m, exp_samples: [] }

  - name: a healthy cluster does not hide the problems of another with the same job
    interval: 1m
    input_series:
      - { series: 'anneal_backup_age_seconds{namespace="shop", job="anneal"}', values: '864000x30' }
      - { series: 'anneal_backup_interval_seconds{namespace="shop", job="anneal"}', values: '86400x30' }
      - { series: 'anneal_backup_age_seconds{namespace="staging", job="anneal"}', values: '60x30' }
      - { series: 'anneal_backup_interval_seconds{namespace="staging", job="anneal"}', values: '86400x30' }
      - { series: 'anneal_membership_phase{cluster="eu", job="anneal", phase="filling"}', values: '1x30' }
      - { series: 'anneal_membership_phase{cluster="us", job="anneal", phase="filling"}', values: '1x30' }
      - { series: 'anneal_membership_rows_moved_total{cluster="us", job="anneal"}', values: '0+100x30' }
      - { series: 'anneal_membership_rows_handed_over_total{cluster="us", job="anneal"}', values: '0x30' }
      - { series: 'anneal_membership_partitions_waiting{cluster="us", job="anneal"}', values: '9x30' }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { value: 1, labels: '{alertname="AnnealBackupOld", namespace="shop", job="anneal"}' }
          - { value: 1, labels: '{alertname="AnnealChangeStuck", cluster="eu", job="anneal", phase="filling"}' }

  - name: a pod that is recreated again and again is in a crash loop, and one with four processes is not
    interval: 1m
    input_series:
      - { series: 'up{namespace="shop", job="sessions", pod="sessions-0", instance="10.0.0.1:8801"}', values: '1x2 stale' }
      - { series: 'up{namespace="shop", job="sessions", pod="sessions-0", instance="10.0.0.2:8801"}', values: '_x4 1x2 stale' }
      - { series: 'up{namespace="shop", job="sessions", pod="sessions-0", instance="10.0.0.3:8801"}', values: '_x8 1x2 stale' }
      - { series: 'up{namespace="shop", job="sessions", pod="sessions-0", instance="10.0.0.4:8801"}', values: '_x12 1x60' }
      - { series: 'up{namespace="shop", job="anneal", pod="anneal-0", instance="10.0.1.1:8811"}', values: '1x60' }
      - { series: 'up{namespace="shop", job="anneal", pod="anneal-0", instance="10.0.1.1:8821"}', values: '1x60' }
      - { series: 'up{namespace="shop", job="anneal", pod="anneal-0", instance="10.0.1.1:8831"}', values: '1x60' }
      - { series: 'up{namespace="shop", job="anneal", pod="anneal-0", instance="10.0.1.1:8841"}', values: '1x60' }
    promql_expr_test:
      - { expr: *firing, eval_time: 11m, exp_samples: [] }
      - expr: *firing
        eval_time: 13m
        exp_samples:
          - { value: 1, labels: '{alertname="AnnealCrashLoop", namespace="shop", job="sessions", pod="sessions-0"}' }
      - { expr: *firing, eval_time: 45m, exp_samples: [] }

  - name: the alerts still work after a pod with several processes has got a new address
    interval: 1m
    input_series:
      - { series: 'anneal_storage_damaged_rows_total{job="a", host="a-0", instance="10.0.0.1:8801"}', values: '0x5 stale' }
      - { series: 'anneal_storage_damaged_rows_total{job="a", host="a-0", instance="10.0.0.2:8801"}', values: '_x7 0x3 5x20' }
      - { series: 'anneal_storage_unreadable_slices_total{job="a", host="a-0", instance="10.0.0.1:8801"}', values: '0x5 stale' }
      - { series: 'anneal_storage_unreadable_slices_total{job="a", host="a-0", instance="10.0.0.2:8801"}', values: '_x7 0x30' }
      - { series: 'anneal_scrub_damaged_leaves_total{job="a", host="a-0", instance="10.0.0.1:8801"}', values: '0x5 stale' }
      - { series: 'anneal_scrub_damaged_leaves_total{job="a", host="a-0", instance="10.0.0.2:8801"}', values: '_x7 0x30' }
      - { series: 'anneal_hints_damaged_total{job="a", host="a-0", instance="10.0.0.1:8801"}', values: '0x5 stale' }
      - { series: 'anneal_hints_damaged_total{job="a", host="a-0", instance="10.0.0.2:8801"}', values: '_x7 0x30' }
      - { series: 'anneal_http_problems_total{job="a", host="a-0", instance="10.0.0.1:8801", code="timeout"}', values: '0x5 stale' }
      - { series: 'anneal_http_problems_total{job="a", host="a-0", instance="10.0.0.2:8801", code="timeout"}', values: '_x7 0x30' }
      - { series: 'anneal_repair_differences_total{job="a", host="a-0", instance="10.0.0.1:8801"}', values: '0x5 stale' }
      - { series: 'anneal_repair_differences_total{job="a", host="a-0", instance="10.0.0.2:8801"}', values: '_x7 0x30' }
      - { series: 'anneal_repair_rows_sent_total{job="a", host="a-0", instance="10.0.0.1:8801"}', values: '0x5 stale' }
      - { series: 'anneal_repair_rows_sent_total{job="a", host="a-0", instance="10.0.0.2:8801"}', values: '_x7 0x30' }
      - { series: 'anneal_repair_rows_received_total{job="a", host="a-0", instance="10.0.0.1:8801"}', values: '0x5 stale' }
      - { series: 'anneal_repair_rows_received_total{job="a", host="a-0", instance="10.0.0.2:8801"}', values: '_x7 0x30' }
      - { series: 'anneal_tombstones_waiting{job="a", host="a-0", instance="10.0.0.1:8801", reason="not_proven"}', values: '1x5 stale' }
      - { series: 'anneal_tombstones_waiting{job="a", host="a-0", instance="10.0.0.2:8801", reason="not_proven"}', values: '_x7 1x30' }
      - { series: 'anneal_storage_throttled_seconds_total{job="a", host="a-0", instance="10.0.0.1:8801"}', values: '0x5 stale' }
      - { series: 'anneal_storage_throttled_seconds_total{job="a", host="a-0", instance="10.0.0.2:8801"}', values: '_x7 0x30' }
      - { series: 'anneal_repair_pace{job="a", host="a-0", instance="10.0.0.1:8801", state="paused"}', values: '0x5 stale' }
      - { series: 'anneal_repair_pace{job="a", host="a-0", instance="10.0.0.2:8801", state="paused"}', values: '_x7 0x30' }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { value: 1, labels: '{alertname="AnnealDamageFound", job="a"}' }
