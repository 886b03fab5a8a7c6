# promtool test rules deploy/prometheus/tests/partitions.yml
rule_files:
  - ../rules/anneal.yml
evaluation_interval: 1m
tests:
  # A cut-off node says nothing about the cluster or its peers, however long the cut lasts.
  - interval: 1m
    input_series:
      - { series: 'anneal_cluster_members{instance="a"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="a", peer="b"}', values: '1x10' }
      - { series: 'anneal_peer_up{instance="a", peer="c"}', values: '0x10' }
      - { series: 'anneal_cluster_members{instance="b"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="b", peer="a"}', values: '1x10' }
      - { series: 'anneal_peer_up{instance="b", peer="c"}', values: '0x10' }
      - { series: 'anneal_cluster_members{instance="c"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="c", peer="a"}', values: '0x10' }
      - { series: 'anneal_peer_up{instance="c", peer="b"}', values: '0x10' }
      - { series: 'anneal_cluster_problems{instance="c", kind="votes"}', values: '1x10' }
      - { series: 'anneal_cluster_unavailable_ratio{instance="c"}', values: '1x10' }
      - { series: 'anneal_repair_oldest_equal_age_seconds{instance="c", peer="a"}', values: '9000x10' }
      - { series: 'anneal_hints_oldest_age_seconds{instance="c", target="a"}', values: '9000x10' }
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="AnnealPeerDown", peer="c"}', value: 1 }

  # A cut link names both of its ends.
  - interval: 1m
    input_series:
      - { series: 'anneal_cluster_members{instance="a"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="a", peer="b"}', values: '0x10' }
      - { series: 'anneal_peer_up{instance="a", peer="c"}', values: '1x10' }
      - { series: 'anneal_cluster_members{instance="b"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="b", peer="a"}', values: '0x10' }
      - { series: 'anneal_peer_up{instance="b", peer="c"}', values: '1x10' }
      - { series: 'anneal_cluster_members{instance="c"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="c", peer="a"}', values: '1x10' }
      - { series: 'anneal_peer_up{instance="c", peer="b"}', values: '1x10' }
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="AnnealPeerDown", peer="a"}', value: 1 }
          - { labels: '{alertname="AnnealPeerDown", peer="b"}', value: 1 }

  # Node c is dead, and only b knows that it has lost its disk. Node d waits to join, and sees one peer more than a member.
  - interval: 1m
    input_series:
      - { series: 'anneal_cluster_members{instance="a"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="a", peer="b"}', values: '1x10' }
      - { series: 'anneal_peer_up{instance="a", peer="c"}', values: '0x10' }
      - { series: 'anneal_cluster_members{instance="b"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="b", peer="a"}', values: '1x10' }
      - { series: 'anneal_peer_up{instance="b", peer="c"}', values: '0x10' }
      - { series: 'anneal_cluster_members{instance="d"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="d", peer="a"}', values: '1x10' }
      - { series: 'anneal_peer_up{instance="d", peer="b"}', values: '1x10' }
      - { series: 'anneal_peer_up{instance="d", peer="c"}', values: '0x10' }
      - { series: 'anneal_cluster_problems{instance="b", kind="votes"}', values: '1x10' }
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="AnnealNoVotingMajority"}', value: 1 }
          - { labels: '{alertname="AnnealPeerDown", peer="c"}', value: 1 }

  # If every node is cut off, all of them speak.
  - interval: 1m
    input_series:
      - { series: 'anneal_cluster_members{instance="a"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="a", peer="b"}', values: '0x10' }
      - { series: 'anneal_peer_up{instance="a", peer="c"}', values: '0x10' }
      - { series: 'anneal_cluster_members{instance="b"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="b", peer="a"}', values: '0x10' }
      - { series: 'anneal_peer_up{instance="b", peer="c"}', values: '0x10' }
      - { series: 'anneal_cluster_members{instance="c"}', values: '3x10' }
      - { series: 'anneal_peer_up{instance="c", peer="a"}', values: '0x10' }
      - { series: 'anneal_peer_up{instance="c", peer="b"}', values: '0x10' }
      - { series: 'anneal_cluster_problems{instance="a", kind="votes"}', values: '1x10' }
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="AnnealNoVotingMajority"}', value: 1 }
          - { labels: '{alertname="AnnealPeerDown", peer="a"}', value: 1 }
          - { labels: '{alertname="AnnealPeerDown", peer="b"}', value: 1 }
          - { labels: '{alertname="AnnealPeerDown", peer="c"}', value: 1 }

  # A clone excuses one node that is down, and only while it advances.
  - interval: 1m
    input_series:
      - { series: 'anneal_clone_sent_bytes_total{job="anneal", instance="a"}', values: '0+1000x20 20000x20' }
      - { series: 'up{job="anneal", instance="b"}', values: '1x9 0x4 1x25' }
      - { series: 'up{job="anneal", instance="c"}', values: '0x40' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AnnealNodeDown", alertstate="firing"}) or vector(0)
        eval_time: 8m
        exp_samples: [{ value: 0 }]
      - expr: count(ALERTS{alertname="AnnealNodeDown", alertstate="firing"}) or vector(0)
        eval_time: 13m
        exp_samples: [{ value: 2 }]
      - expr: count(ALERTS{alertname="AnnealNodeDown", alertstate="firing"}) or vector(0)
        eval_time: 19m
        exp_samples: [{ value: 0 }]
      - expr: count(ALERTS{alertname="AnnealNodeDown", alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ value: 1 }]
