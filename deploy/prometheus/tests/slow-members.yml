# promtool test rules deploy/prometheus/tests/slow-members.yml
# A node reports slowness for ten seconds after it has ended, so these tests need the real interval of the scrapes.
rule_files:
  - ../rules/anneal.yml
evaluation_interval: 15s
tests:
  # A hiccup is seen by two scrapes, on the node and on a peer.
  - interval: 15s
    input_series:
      - series: 'anneal_member_slow{job="anneal", instance="c", member="n3", symptom="pauses"}'
        values: '0x3 1 1 0x20'
      - series: 'anneal_member_slow{job="anneal", instance="a", member="n3", symptom="answers"}'
        values: '_x4 1 1 stale'
    alert_rule_test:
      - { eval_time: 1m, alertname: AnnealNodeSlow, exp_alerts: [] }
      - { eval_time: 1m30s, alertname: AnnealNodeSlow, exp_alerts: [] }
      - { eval_time: 2m, alertname: AnnealNodeSlow, exp_alerts: [] }

  # The disk of host n3 is slow from 1m to 6m, and its processes and a peer report that. Only a peer notices n4.
  - interval: 15s
    input_series:
      - series: 'anneal_member_slow{job="anneal", instance="c1", member="n3", member_host="n3", symptom="sync"}'
        values: '0x3 1x19 0x20'
      - series: 'anneal_member_slow{job="anneal", instance="c2", member="n3.2", member_host="n3", symptom="sync"}'
        values: '0x3 1x19 0x20'
      - series: 'anneal_member_slow{job="anneal", instance="a", member="n3", member_host="n3", symptom="answers"}'
        values: '_x4 1x19 stale'
      - series: 'anneal_member_slow{job="anneal", instance="a", member="n4", symptom="answers"}'
        values: '_x12 1x11 stale'
    alert_rule_test:
      - eval_time: 2m
        alertname: AnnealNodeSlow
        exp_alerts:
          - &disk
            exp_labels: { severity: warning, job: anneal, member: n3, symptom: sync }
            exp_annotations:
              summary: 'n3 is slow: its disk is slow to sync'
              description: &description 'Requests avoid it where they can, so the cluster has one replica less to spare. "anneal status" gives the figures.'
              runbook: docs/how-to/alerts.md#annealnodeslow
      - eval_time: 5m
        alertname: AnnealNodeSlow
        exp_alerts:
          - *disk
          - exp_labels: { severity: warning, job: anneal, member: n4, symptom: answers }
            exp_annotations:
              summary: 'n4 is slow: it leaves requests unanswered'
              description: *description
              runbook: docs/how-to/alerts.md#annealnodeslow
      - { eval_time: 7m, alertname: AnnealNodeSlow, exp_alerts: [] }

  # The disk flaps: one scrape in each minute finds it slow. The alert does not end in between.
  - interval: 15s
    input_series:
      - series: 'anneal_member_slow{job="anneal", instance="c", member="n3", symptom="sync"}'
        values: '0 1 0x2 1 0x2 1 0x2 1 0x2 1 0x2 1 0x2 1 0x2'
    alert_rule_test:
      - { eval_time: 3m30s, alertname: AnnealNodeSlow, exp_alerts: [*disk] }
      - { eval_time: 5m, alertname: AnnealNodeSlow, exp_alerts: [*disk] }
      - { eval_time: 6m, alertname: AnnealNodeSlow, exp_alerts: [*disk] }

  # The symptoms of one member add up.
  - interval: 15s
    input_series:
      - series: 'anneal_member_slow{job="anneal", instance="c", member="n3", symptom="read"}'
        values: '0 1 1 1 0x12'
      - series: 'anneal_member_slow{job="anneal", instance="c", member="n3", symptom="sync"}'
        values: '0x9 1 1 1 0x3'
    alert_rule_test:
      - { eval_time: 3m, alertname: AnnealNodeSlow, exp_alerts: [*disk] }
