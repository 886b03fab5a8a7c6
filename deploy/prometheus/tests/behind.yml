# promtool test rules deploy/prometheus/tests/behind.yml
rule_files:
  - ../rules/anneal.yml
evaluation_interval: 1m
tests:
  # The highest figure counts. Node d is isolated in the first minute, and speaks only after it.
  - interval: 1m
    input_series:
      - { series: 'anneal_cluster_members{instance="a"}', values: '4 4' }
      - { series: 'anneal_cluster_members{instance="b"}', values: '4 4' }
      - { series: 'anneal_cluster_members{instance="d"}', values: '4 4' }
      - { series: 'anneal_peer_up{instance="d", peer="a"}', values: '0 1' }
      - { series: 'anneal_entropy_backlog_rows{instance="a", member="c"}', values: '600 600' }
      - { series: 'anneal_entropy_backlog_rows{instance="b", member="c"}', values: '400 400' }
      - { series: 'anneal_entropy_backlog_rows{instance="d", member="c"}', values: '900 900' }
      - { series: 'anneal_repair_differing_partitions{instance="a", member="c"}', values: '60 60' }
      - { series: 'anneal_repair_differing_partitions{instance="b", member="c"}', values: '40 40' }
      - { series: 'anneal_repair_differing_partitions{instance="d", member="c"}', values: '90 90' }
      - { series: 'anneal_repair_catch_up_seconds{instance="a", member="c"}', values: '6 6' }
      - { series: 'anneal_repair_catch_up_seconds{instance="b", member="c"}', values: '4 4' }
      - { series: 'anneal_repair_catch_up_seconds{instance="d", member="c"}', values: '9 9' }
    promql_expr_test:
      - expr: &figures '{__name__=~"anneal:(rows_behind|partitions_behind|catch_up_seconds)"}'
        eval_time: 0m
        exp_samples:
          - { labels: 'anneal:rows_behind{member="c"}', value: 600 }
          - { labels: 'anneal:partitions_behind{member="c"}', value: 60 }
          - { labels: 'anneal:catch_up_seconds{member="c"}', value: 6 }
      - expr: *figures
        eval_time: 1m
        exp_samples:
          - { labels: 'anneal:rows_behind{member="c"}', value: 900 }
          - { labels: 'anneal:partitions_behind{member="c"}', value: 90 }
          - { labels: 'anneal:catch_up_seconds{member="c"}', value: 9 }

  # Member c lacks nothing at first. Then only node a knows that it lacks rows, and at last no node knows anything.
  - interval: 1m
    input_series:
      - { series: 'anneal_entropy_backlog_rows{instance="a", member="c"}', values: '0 600 stale' }
      - { series: 'anneal_entropy_backlog_rows{instance="b", member="c"}', values: '0 0 stale' }
      - { series: 'anneal_repair_differing_partitions{instance="b", member="c"}', values: '0 0 stale' }
      - { series: 'anneal_repair_catch_up_seconds{instance="b", member="c"}', values: '0 0 stale' }
    promql_expr_test:
      - expr: *figures
        eval_time: 0m
        exp_samples:
          - { labels: 'anneal:rows_behind{member="c"}', value: 0 }
          - { labels: 'anneal:partitions_behind{member="c"}', value: 0 }
          - { labels: 'anneal:catch_up_seconds{member="c"}', value: 0 }
      - expr: *figures
        eval_time: 1m
        exp_samples:
          - { labels: 'anneal:rows_behind{member="c"}', value: 600 }
      - expr: *figures
        eval_time: 2m
        exp_samples: []
