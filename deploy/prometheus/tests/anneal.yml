# promtool test rules deploy/prometheus/tests/anneal.yml
rule_files:
  - ../rules/anneal.yml
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'anneal_cluster_unavailable_ratio{job="anneal", instance="a", operation="write"}'
        values: '0x4 0.31x40'
      - series: 'anneal_cluster_problems{job="anneal", instance="a", kind="differences"}'
        values: '0x4 1x40'
    alert_rule_test:
      - eval_time: 4m
        alertname: AnnealDataUnavailable
        exp_alerts: []
      - eval_time: 7m
        alertname: AnnealDataUnavailable
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, operation: write }
            exp_annotations:
              summary: '31% of the keys cannot reach their write quorum'
              description: 'Too many of their replicas are down, full, behind or on disks that hang. "anneal status" names the nodes.'
              runbook: docs/how-to/alerts.md#annealdataunavailable
      - eval_time: 20m
        alertname: AnnealReplicasDiffer
        exp_alerts: []
      - eval_time: 40m
        alertname: AnnealReplicasDiffer
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a }
            exp_annotations:
              summary: 'a knows of a difference that does not go away'
              description: 'A replica lacks writes. "anneal status" names it, and says why.'
              runbook: docs/how-to/alerts.md#annealreplicasdiffer

  - interval: 1m
    input_series:
      - series: 'up{job="anneal", instance="n1:8801"}'
        values: '1x5 0x10 1x5'
      - series: 'anneal_peer_up{job="anneal", instance="n2:8801", peer="n1"}'
        values: '1x5 0x10 1x5'
      - series: 'anneal_peer_up{job="anneal", instance="n3:8801", peer="n1"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 5m
        alertname: AnnealNodeDown
        exp_alerts: []
      - eval_time: 8m
        alertname: AnnealNodeDown
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, instance: 'n1:8801' }
            exp_annotations:
              summary: 'n1:8801 does not answer Prometheus'
              description: 'The process has exited, hangs or is unreachable. Its partitions have one replica less.'
              runbook: docs/how-to/alerts.md#annealnodedown
      - eval_time: 18m
        alertname: AnnealNodeDown
        exp_alerts: []
      - eval_time: 9m
        alertname: AnnealPeerDown
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, peer: n1 }
            exp_annotations:
              summary: 'a node cannot reach n1'
              description: 'At least one node has no connection to n1. If that peer is up, the network between them is cut.'
              runbook: docs/how-to/alerts.md#annealpeerdown

  - interval: 1m
    input_series:
      - series: 'anneal_http_problems_total{job="anneal", instance="a", code="quorum_unavailable"}'
        values: '0+6x20 120x30'
      - series: 'anneal_http_problems_total{job="anneal", instance="a", code="not_found"}'
        values: '0+600x50'
      - series: 'anneal_http_problems_total{job="anneal", instance="b", code="timeout"}'
        values: '0x50'
    promql_expr_test:
      - expr: anneal:quorum_failures:rate5m
        eval_time: 10m
        exp_samples:
          - labels: 'anneal:quorum_failures:rate5m{job="anneal", instance="a"}'
            value: 0.1
          - labels: 'anneal:quorum_failures:rate5m{job="anneal", instance="b"}'
            value: 0
    alert_rule_test:
      - eval_time: 10m
        alertname: AnnealQuorumFailures
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, instance: a }
            exp_annotations:
              summary: 'requests at a fail to reach a quorum'
              description: '0.10 requests per second ended with quorum_unavailable or timeout.'
              runbook: docs/how-to/alerts.md#annealquorumfailures
      - eval_time: 40m
        alertname: AnnealQuorumFailures
        exp_alerts: []

  - interval: 1m
    input_series:
      # Three nodes: never compared, compared regularly, no longer compared.
      - series: 'anneal_repair_oldest_equal_age_seconds{job="anneal", instance="a", peer="b"}'
        values: 'Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf'
      - series: 'anneal_repair_oldest_equal_age_seconds{job="anneal", instance="b", peer="c"}'
        values: '30x40'
      - series: 'anneal_repair_oldest_equal_age_seconds{job="anneal", instance="c", peer="b"}'
        values: '0+60x40'
    alert_rule_test:
      - eval_time: 30m
        alertname: AnnealRepairAge
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a, peer: b }
            exp_annotations:
              summary: 'a partition of a has not been verified with b for a long time'
              description: 'Last verified +Inf ago. Its tombstones cannot be collected until it is verified again.'
              runbook: docs/how-to/alerts.md#annealrepairage
          - exp_labels: { severity: warning, job: anneal, instance: c, peer: b }
            exp_annotations:
              summary: 'a partition of c has not been verified with b for a long time'
              description: 'Last verified 30m 0s ago. Its tombstones cannot be collected until it is verified again.'
              runbook: docs/how-to/alerts.md#annealrepairage

  - interval: 1m
    input_series:
      - series: 'anneal_entropy_diverged_rows_total{job="anneal", instance="a", from_region="eu", to_region="us"}'
        values: '0+600x60'
      - series: 'anneal_entropy_converged_rows_total{job="anneal", instance="a", from_region="eu", to_region="us"}'
        values: '0+60x60'
      - series: 'anneal_entropy_diverged_rows_total{job="anneal", instance="a", from_region="eu", to_region="ap"}'
        values: '0+600x60'
      - series: 'anneal_entropy_converged_rows_total{job="anneal", instance="a", from_region="eu", to_region="ap"}'
        values: '0+600x60'
    alert_rule_test:
      - eval_time: 30m
        alertname: AnnealFallingBehind
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, from_region: eu, to_region: us }
            exp_annotations:
              summary: 'replicas in us miss more writes than repair delivers'
              description: '10.00 copies of rows go missing per second.'
              runbook: docs/how-to/alerts.md#annealfallingbehind

  - interval: 1m
    input_series:
      - series: 'anneal_bucket_quota_used_ratio{job="anneal", instance="a", bucket="carts"}'
        values: '0.95x10'
      - series: 'anneal_bucket_quota_used_ratio{job="anneal", instance="b", bucket="carts"}'
        values: '0.94x10'
      - series: 'anneal_bucket_quota_used_ratio{job="anneal", instance="a", bucket="users"}'
        values: '0.5x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: AnnealBucketNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, bucket: carts }
            exp_annotations:
              summary: 'bucket carts is close to its quota, or has reached it'
              description: 'It uses 95% of its quota. At 100%, every write but a delete is refused.'
              runbook: docs/how-to/alerts.md#annealbucketnearlyfull

  - interval: 1m
    input_series:
      - series: 'anneal_read_siblings_count{job="anneal", instance="a"}'
        values: '0+600x20'
      - series: 'anneal_read_siblings_bucket{job="anneal", instance="a", le="8"}'
        values: '0+570x20'
      - series: 'anneal_read_siblings_count{job="anneal", instance="b"}'
        values: '0+600x20'
      - series: 'anneal_read_siblings_bucket{job="anneal", instance="b", le="8.0"}'
        values: '0+600x20'
      # A cluster whose gets find a few siblings, and never many.
      - series: 'anneal_read_siblings_count{job="calm", instance="c"}'
        values: '0+600x20'
      - series: 'anneal_read_siblings_bucket{job="calm", instance="c", le="4"}'
        values: '0+300x20'
      - series: 'anneal_read_siblings_bucket{job="calm", instance="c", le="8"}'
        values: '0+600x20'
    alert_rule_test:
      - eval_time: 5m
        alertname: AnnealManySiblings
      - eval_time: 18m
        alertname: AnnealManySiblings
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal }
            exp_annotations:
              summary: 'clients keep reading keys with more than 8 siblings'
              description: '0.50 gets per second find such a key. `anneal status` names it.'
              runbook: docs/how-to/alerts.md#annealmanysiblings

  - interval: 1m
    input_series:
      - series: 'anneal_repair_differences_total{job="anneal", instance="a", peer="b"}'
        values: '0+600x60'
      - series: 'anneal_repair_rows_sent_total{job="anneal", instance="a", peer="b"}'
        values: '0+60x60'
      - series: 'anneal_repair_rows_received_total{job="anneal", instance="a", peer="b"}'
        values: '0+60x60'
      # A returning node: rows are shipped as fast as differences are found.
      - series: 'anneal_repair_differences_total{job="anneal", instance="c", peer="b"}'
        values: '0+600x60'
      - series: 'anneal_repair_rows_sent_total{job="anneal", instance="c", peer="b"}'
        values: '0+600x60'
      - series: 'anneal_repair_rows_received_total{job="anneal", instance="c", peer="b"}'
        values: '0x60'
    alert_rule_test:
      - eval_time: 40m
        alertname: AnnealDivergenceGrowing
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a }
            exp_annotations:
              summary: 'replicas of a diverge faster than they are repaired'
              description: '10 keys per second are found to differ.'
              runbook: docs/how-to/alerts.md#annealdivergencegrowing

  - interval: 15s
    input_series:
      - series: 'anneal_http_shed_ratio{job="anneal", instance="a"}'
        values: '0.4x20 0x20'
      - series: 'anneal_http_shed_ratio{job="anneal", instance="b"}'
        values: '0x14 0.9 0.9 0x24'
    alert_rule_test:
      - eval_time: 4m
        alertname: AnnealNodeOverloaded
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, instance: a }
            exp_annotations:
              summary: 'a is overloaded'
              description: 'It does not serve 40% of its requests. Send fewer, spread the clients over all nodes, or add processes or nodes.'
              runbook: docs/how-to/alerts.md#annealnodeoverloaded
      - eval_time: 7m
        alertname: AnnealNodeOverloaded

  - interval: 1m
    input_series:
      - series: 'anneal_storage_throttled_seconds_total{job="anneal", instance="a"}'
        values: '0+50x30'
      - series: 'anneal_storage_throttled_seconds_total{job="anneal", instance="b"}'
        values: '0+10x30'
    alert_rule_test:
      - eval_time: 25m
        alertname: AnnealWritesThrottled
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a }
            exp_annotations:
              summary: 'a slows its writers'
              description: 'Compactions cannot keep up with the writes. Writes that would wait more than a second are refused.'
              runbook: docs/how-to/alerts.md#annealwritesthrottled

  - interval: 1m
    input_series:
      - series: 'anneal_hints_bytes{job="anneal", instance="a", target="b"}'
        values: '200000000x20 0x20'
      - series: 'anneal_hints_oldest_age_seconds{job="anneal", instance="a", target="b"}'
        values: '60x40'
      - series: 'anneal_hints_oldest_age_seconds{job="anneal", instance="c", target="b"}'
        values: '6000x40'
    alert_rule_test:
      - eval_time: 10m
        alertname: AnnealHintBacklog
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a, target: b }
            exp_annotations:
              summary: 'a keeps many or old hints for b'
              description: 'Beyond the size or age limit, anti-entropy takes over. No data is lost, but the target catches up more slowly.'
              runbook: docs/how-to/alerts.md#annealhintbacklog
          - exp_labels: { severity: warning, job: anneal, instance: c, target: b }
            exp_annotations:
              summary: 'c keeps many or old hints for b'
              description: 'Beyond the size or age limit, anti-entropy takes over. No data is lost, but the target catches up more slowly.'
              runbook: docs/how-to/alerts.md#annealhintbacklog

  - interval: 1m
    input_series:
      - series: 'anneal_tombstones_waiting{job="anneal", instance="a", reason="not_proven"}'
        values: '7x300'
      # All tombstones were proven once within the hour.
      - series: 'anneal_tombstones_waiting{job="anneal", instance="b", reason="not_proven"}'
        values: '7x100 0 7x199'
      - series: 'anneal_quarantined_versions{job="anneal", instance="a"}'
        values: '0x10 2x10 0x280'
      - series: 'anneal_watermark_partitions_behind{job="anneal", instance="a"}'
        values: '3x60 0x240'
      - series: 'anneal_disk_free_bytes{job="anneal", instance="a"}'
        values: '40x20 50x280'
      - series: 'anneal_disk_size_bytes{job="anneal", instance="a"}'
        values: '100x300'
      - series: 'anneal_disk_free_warning_bytes{job="anneal", instance="a"}'
        values: '45x300'
      - series: 'anneal_repair_pace{job="anneal", instance="a", state="paused"}'
        values: '0x5 1x60 0x240'
      - series: 'anneal_repair_pace{job="anneal", instance="b", state="paused"}'
        values: '0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0x260'
    alert_rule_test:
      - eval_time: 270m
        alertname: AnnealWatermarkStalled
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a, reason: not_proven }
            exp_annotations:
              summary: 'tombstones on a cannot be proven to have reached all replicas'
              description: '7 tombstones wait. They use disk space, but the data is correct.'
              runbook: docs/how-to/alerts.md#annealwatermarkstalled
      - eval_time: 12m
        alertname: AnnealResurrectionAlarm
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a }
            exp_annotations:
              summary: 'deleted versions were resurrected on a and are in quarantine'
              description: '2 versions stay in quarantine until an operator restores or drops them.'
              runbook: docs/how-to/alerts.md#annealresurrectionalarm
      - eval_time: 30m
        alertname: AnnealResurrectionAlarm
        exp_alerts: []
      - eval_time: 15m
        alertname: AnnealBehind
        exp_alerts: []
      - eval_time: 45m
        alertname: AnnealBehind
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, instance: a }
            exp_annotations:
              summary: 'a lacks data in some partitions, and does not catch up'
              description: 'Its disk is new or an old copy. It serves no reads for 3 partitions until they are repaired, and that number has not fallen for half an hour.'
              runbook: docs/how-to/alerts.md#annealbehind
      - eval_time: 10m
        alertname: AnnealDiskNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a }
            exp_annotations:
              summary: 'the disk of a is nearly full'
              description: '40% is free. Below limits.minFreeDiskBytes the node refuses values, but still serves reads and deletes.'
              runbook: docs/how-to/alerts.md#annealdisknearlyfull
      - eval_time: 30m
        alertname: AnnealDiskNearlyFull
        exp_alerts: []
      - eval_time: 50m
        alertname: AnnealRepairPaused
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a, state: paused }
            exp_annotations:
              summary: 'repair of a has paused for a long time'
              description: 'An operator has paused or disabled it.'
              runbook: docs/how-to/alerts.md#annealrepairpaused
      - eval_time: 100m
        alertname: AnnealRepairPaused
        exp_alerts: []

  - interval: 1m
    input_series:
      - series: 'anneal_storage_damaged_rows_total{job="anneal", instance="a"}'
        values: '0x10 3x100'
      - series: 'anneal_storage_unreadable_slices_total{job="anneal", instance="a"}'
        values: '0x110'
      - series: 'anneal_scrub_damaged_leaves_total{job="anneal", instance="a"}'
        values: '0x110'
      - series: 'anneal_hints_damaged_total{job="anneal", instance="a"}'
        values: '0x110'
    alert_rule_test:
      - eval_time: 9m
        alertname: AnnealDamageFound
        exp_alerts: []
      - eval_time: 12m
        alertname: AnnealDamageFound
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, instance: a }
            exp_annotations:
              summary: 'the disk of a returned damaged data'
              description: 'The node fetches the damaged rows from the other replicas. Check the disk before more copies are lost.'
              runbook: docs/how-to/alerts.md#annealdamagefound
      - eval_time: 100m
        alertname: AnnealDamageFound
        exp_alerts: []

  # The clock of node a falls an hour behind while it is cut off. That of b is nearly right.
  - interval: 1m
    input_series:
      - series: 'anneal_clock_offset_seconds{job="anneal", instance="a"}'
        values: '0x5 -3600x10'
      - series: 'anneal_clock_offset_seconds{job="anneal", instance="b"}'
        values: '0.5x15'
      - series: 'anneal_clock_agreed{job="anneal", instance="a"}'
        values: '1x5 0x10'
    alert_rule_test:
      - eval_time: 6m
        alertname: AnnealClockWrong
        exp_alerts: []
      - eval_time: 9m
        alertname: AnnealClockWrong
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a }
            exp_annotations:
              summary: 'the clock of a is wrong'
              description: 'Correct it. A second wrong clock could make values and locks expire early.'
              runbook: docs/how-to/alerts.md#annealclockwrong
      - eval_time: 6m
        alertname: AnnealTimeUnknown
        exp_alerts: []
      - eval_time: 9m
        alertname: AnnealTimeUnknown
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a }
            exp_annotations:
              summary: 'no other host confirms the time of a'
              description: 'The node neither proposes for consistent keys nor collects. Correct the clocks, or start another member.'
              runbook: docs/how-to/alerts.md#annealtimeunknown

  # A node salvages its database twice. The test clock starts at 0.
  - interval: 1m
    input_series:
      - series: 'anneal_storage_salvaged_timestamp_seconds{job="anneal", instance="a"}'
        values: '_x10 600x190 _x5 12360x100'
    alert_rule_test:
      - eval_time: 9m
        alertname: AnnealDamageFound
        exp_alerts: []
      - eval_time: 12m
        alertname: AnnealDamageFound
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, instance: a }
            exp_annotations:
              summary: 'the disk of a returned damaged data'
              description: 'The node fetches the damaged rows from the other replicas. Check the disk before more copies are lost.'
              runbook: docs/how-to/alerts.md#annealdamagefound
      - eval_time: 100m
        alertname: AnnealDamageFound
        exp_alerts: []
      - eval_time: 208m
        alertname: AnnealDamageFound
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, instance: a }
            exp_annotations:
              summary: 'the disk of a returned damaged data'
              description: 'The node fetches the damaged rows from the other replicas. Check the disk before more copies are lost.'
              runbook: docs/how-to/alerts.md#annealdamagefound

  # Node b is filled for 30 minutes, stalls for 30, and finishes partitions without rows for 30.
  # Node a then hands over rows for 30 minutes, and the change ends.
  - interval: 1m
    input_series:
      - series: 'anneal_membership_phase{job="anneal", instance="a", phase="filling"}'
        values: '1x90 0x70'
      - series: 'anneal_membership_phase{job="anneal", instance="a", phase="handover"}'
        values: '0x90 1x30 0x39'
      - series: 'anneal_membership_phase{job="anneal", instance="a", phase="settled"}'
        values: '0x121 1x39'
      - series: 'anneal_membership_rows_moved_total{job="anneal", instance="a"}'
        values: '0x160'
      - series: 'anneal_membership_rows_handed_over_total{job="anneal", instance="a"}'
        values: '0x90 0+100x30 3000x39'
      - series: 'anneal_membership_partitions_waiting{job="anneal", instance="a"}'
        values: '0x160'
      - series: 'anneal_membership_rows_moved_total{job="anneal", instance="b"}'
        values: '0+100x30 3000x130'
      - series: 'anneal_membership_rows_handed_over_total{job="anneal", instance="b"}'
        values: '0x160'
      - series: 'anneal_membership_partitions_waiting{job="anneal", instance="b"}'
        values: '30x60 29-1x29 0x70'
    alert_rule_test:
      - { eval_time: 30m, alertname: AnnealChangeStuck, exp_alerts: [] }
      - { eval_time: 40m, alertname: AnnealChangeStuck, exp_alerts: [] }
      - eval_time: 50m
        alertname: AnnealChangeStuck
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, phase: filling }
            exp_annotations:
              summary: 'a membership change is stuck in the phase filling'
              description: 'No row has moved and no partition has finished for 10 minutes or more. "anneal node status" names the node that the change waits for.'
              runbook: docs/how-to/alerts.md#annealchangestuck
      - { eval_time: 85m, alertname: AnnealChangeStuck, exp_alerts: [] }
      - { eval_time: 118m, alertname: AnnealChangeStuck, exp_alerts: [] }
      - { eval_time: 160m, alertname: AnnealChangeStuck, exp_alerts: [] }

  - name: backups stop, and one node has missed the latest
    interval: 1m
    input_series:
      - series: 'anneal_backup_age_seconds{job="anneal", instance="a"}'
        values: '0+60x120 0+60x10'
      - series: 'anneal_backup_age_seconds{job="anneal", instance="b"}'
        values: '90000+60x131'
      - series: 'anneal_backup_interval_seconds{job="anneal", instance="a"}'
        values: '3600x131'
    alert_rule_test:
      - { eval_time: 85m, alertname: AnnealBackupOld, exp_alerts: [] }
      - eval_time: 115m
        alertname: AnnealBackupOld
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal }
            exp_annotations:
              summary: 'the cluster has no recent backup'
              description: 'A backup is overdue by half of backup.intervalMs or more. Newer writes would be lost with the cluster.'
              runbook: docs/how-to/alerts.md#annealbackupold
      - { eval_time: 130m, alertname: AnnealBackupOld, exp_alerts: [] }

  - name: certificates that expire soon, and files that cannot be reloaded
    interval: 1m
    input_series:
      - series: 'anneal_tls_certificate_expiry_seconds{job="anneal", instance="a", listener="http"}'
        values: '1210000-60x30 7000000x30'
      - series: 'anneal_tls_certificate_expiry_seconds{job="anneal", instance="a", listener="peer"}'
        values: '1210000-60x30 7000000x30'
      - series: 'anneal_tls_ca_expiry_seconds{job="anneal", instance="a", listener="peer"}'
        values: '2593000-60x60'
      - series: 'anneal_tls_reload_failed{job="anneal", instance="a"}'
        values: '0 1 0x10 1x18 0x30'
    alert_rule_test:
      - { eval_time: 10m, alertname: AnnealCertificateExpiring, exp_alerts: [] }
      - eval_time: 20m
        alertname: AnnealCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a }
            exp_annotations:
              summary: 'the certificate of a expires soon'
              description: 'Less than 14 days are left. Once it has expired, clients and peers cannot connect.'
              runbook: docs/how-to/alerts.md#annealcertificateexpiring
      - { eval_time: 35m, alertname: AnnealCertificateExpiring, exp_alerts: [] }
      - { eval_time: 20m, alertname: AnnealCaExpiring, exp_alerts: [] }
      - eval_time: 30m
        alertname: AnnealCaExpiring
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal }
            exp_annotations:
              summary: 'the CA of the cluster expires soon'
              description: 'Less than 30 days are left. All its certificates end with it.'
              runbook: docs/how-to/alerts.md#annealcaexpiring
      - { eval_time: 7m, alertname: AnnealTlsReloadFailed, exp_alerts: [] }
      - eval_time: 20m
        alertname: AnnealTlsReloadFailed
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: a }
            exp_annotations:
              summary: 'a cannot use its TLS files'
              description: 'It serves with the earlier ones, but would not start again. "anneal doctor" gives the reason.'
              runbook: docs/how-to/alerts.md#annealtlsreloadfailed

  - interval: 1m
    input_series:
      - series: 'anneal_cluster_problems{job="anneal", instance="a", kind="votes"}'
        values: '0x4 1x20'
      - series: 'anneal_consistent_partitions_abstaining{job="anneal", instance="a"}'
        values: '0x4 64x20'
      # This node is catching up.
      - series: 'anneal_consistent_partitions_abstaining{job="anneal", instance="b"}'
        values: '0x4 64-1x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: AnnealNoVotingMajority
        exp_alerts: []
      - eval_time: 7m
        alertname: AnnealNoVotingMajority
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal }
            exp_annotations:
              summary: 'some consistent keys have no quorum'
              description: 'Too many of their replicas are down or have lost data. "anneal status" names them, and the way out.'
              runbook: docs/how-to/alerts.md#annealnovotingmajority
      - eval_time: 8m
        alertname: AnnealReplicaNotVoting
        exp_alerts: []
      - eval_time: 23m
        alertname: AnnealReplicaNotVoting
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, instance: a }
            exp_annotations:
              summary: 'a does not vote in 64 partitions'
              description: 'It is not catching up. Their consistent keys are unavailable, or will be after one more failure.'
              runbook: docs/how-to/alerts.md#annealreplicanotvoting

  # The host h has two processes, and each alert fires once.
  - interval: 1m
    input_series:
      - series: 'up{job="anneal", instance="h:8811"}'
        values: '1x19 0x10'
      - series: 'up{job="anneal", instance="h:8821"}'
        values: '1x9 0x20'
      - series: 'anneal_cluster_members{job="anneal", instance="h:8811", host="h", node="h"}'
        values: '6x19 stale'
      - series: 'anneal_cluster_members{job="anneal", instance="h:8821", host="h", node="h.2"}'
        values: '6x9 stale'
      - series: 'anneal_disk_free_bytes{job="anneal", instance="h:8811", host="h", node="h"}'
        values: '10x9'
      - series: 'anneal_disk_free_bytes{job="anneal", instance="h:8821", host="h", node="h.2"}'
        values: '12x9'
      - series: 'anneal_disk_size_bytes{job="anneal", instance="h:8811", host="h", node="h"}'
        values: '100x9'
      - series: 'anneal_disk_free_warning_bytes{job="anneal", instance="h:8811", host="h", node="h"}'
        values: '45x9'
      - series: 'anneal_disk_size_bytes{job="anneal", instance="h:8821", host="h", node="h.2"}'
        values: '100x9'
      - series: 'anneal_disk_free_warning_bytes{job="anneal", instance="h:8821", host="h", node="h.2"}'
        values: '45x9'
      - series: 'anneal_peer_up{job="anneal", instance="h:8811", host="h", node="h", peer="g", peer_host="g"}'
        values: '0x9'
      - series: 'anneal_peer_up{job="anneal", instance="h:8821", host="h", node="h.2", peer="g", peer_host="g"}'
        values: '0x9'
      - series: 'anneal_peer_up{job="anneal", instance="h:8811", host="h", node="h", peer="g.2", peer_host="g"}'
        values: '0x9'
      - series: 'anneal_peer_up{job="anneal", instance="h:8821", host="h", node="h.2", peer="g.2", peer_host="g"}'
        values: '0x9'
      - series: 'anneal_hints_bytes{job="anneal", instance="h:8811", host="h", node="h", target="g", target_host="g"}'
        values: '2e8x9'
      - series: 'anneal_hints_bytes{job="anneal", instance="h:8821", host="h", node="h.2", target="g", target_host="g"}'
        values: '2e8x9'
      - series: 'anneal_hints_bytes{job="anneal", instance="h:8811", host="h", node="h", target="g.2", target_host="g"}'
        values: '2e8x9'
      - series: 'anneal_hints_bytes{job="anneal", instance="h:8821", host="h", node="h.2", target="g.2", target_host="g"}'
        values: '2e8x9'
    alert_rule_test:
      - eval_time: 8m
        alertname: AnnealDiskNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: h, host: h }
            exp_annotations:
              summary: 'the disk of h is nearly full'
              description: '10% is free. Below limits.minFreeDiskBytes the node refuses values, but still serves reads and deletes.'
              runbook: docs/how-to/alerts.md#annealdisknearlyfull
      - eval_time: 8m
        alertname: AnnealPeerDown
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, peer: g }
            exp_annotations:
              summary: 'a node cannot reach g'
              description: 'At least one node has no connection to g. If that peer is up, the network between them is cut.'
              runbook: docs/how-to/alerts.md#annealpeerdown
      - eval_time: 8m
        alertname: AnnealHintBacklog
        exp_alerts:
          - exp_labels: { severity: warning, job: anneal, instance: h, target: g }
            exp_annotations:
              summary: 'h keeps many or old hints for g'
              description: 'Beyond the size or age limit, anti-entropy takes over. No data is lost, but the target catches up more slowly.'
              runbook: docs/how-to/alerts.md#annealhintbacklog
      - eval_time: 15m
        alertname: AnnealNodeDown
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, instance: h, host: h }
            exp_annotations:
              summary: 'a process of h does not answer Prometheus'
              description: 'The process has exited, hangs or is unreachable. Its partitions have one replica less.'
              runbook: docs/how-to/alerts.md#annealnodedown
      - eval_time: 28m
        alertname: AnnealNodeDown
        exp_alerts:
          - exp_labels: { severity: critical, job: anneal, instance: h, host: h }
            exp_annotations:
              summary: 'h does not answer Prometheus'
              description: 'The process has exited, hangs or is unreachable. Its partitions have one replica less.'
              runbook: docs/how-to/alerts.md#annealnodedown
