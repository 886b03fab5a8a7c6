# Recording rules for the dashboards, and alerts. The runbooks are in docs/how-to/alerts.md.
# The labels `cluster`, `namespace` and `job` tell clusters apart, so every aggregation keeps them.
groups:
  - name: anneal-recording
    rules:
      # `up` of the nodes, with the labels `host` and `node`, which a process that is down has last reported.
      # A target is a node if it has had the metrics of one within a day, is in the job `anneal`, or is a pod on the chart's port.
      - record: anneal:up
        expr: >-
          up * on (cluster, namespace, job, pod, instance) group_left (host, node)
          topk by (cluster, namespace, job, pod, instance) (1, 0 * last_over_time(anneal_cluster_members[1d]) + 1)
          or on (cluster, namespace, job, pod, instance) (up{job="anneal"} or up{pod!="", instance=~".+:8801"})
      - record: anneal:quorum_failures:rate5m
        expr: sum by (cluster, namespace, job, pod, instance, host, node) (rate(anneal_http_problems_total{code=~"quorum_unavailable|timeout"}[5m]))

  - name: anneal-slow-members
    interval: 5s
    rules:
      # The range keeps a member that flaps in one alert.
      - record: anneal:member_slow:max1m
        expr: max by (cluster, namespace, job, member, symptom) (label_replace(max_over_time(anneal_member_slow[1m]), "member", "$1", "member_host", "(.+)"))
      # For how long the member was slow within five minutes, with any symptom. A node reports a hiccup for 10 to 20 seconds.
      - record: anneal:member_slow_seconds:sum5m
        expr: 5 * sum_over_time((max by (cluster, namespace, job, member) (label_replace(anneal_member_slow, "member", "$1", "member_host", "(.+)")))[5m:5s])
      - alert: AnnealNodeSlow
        # Late answers count only if the member has found no cause itself.
        expr: >-
          (anneal:member_slow:max1m{symptom!="answers"} > 0
          or on (cluster, namespace, job, member) anneal:member_slow:max1m > 0)
          and on (cluster, namespace, job, member) anneal:member_slow_seconds:sum5m >= 45
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.member }} is slow:
            {{ if eq $labels.symptom "sync" }}its disk is slow to sync
            {{- else if eq $labels.symptom "read" }}its disk is slow to read
            {{- else if eq $labels.symptom "link" }}its link has a long round trip
            {{- else if eq $labels.symptom "pauses" }}its process pauses
            {{- else }}it leaves requests unanswered{{ end }}
          description: 'Requests avoid it where they can, so the cluster has one replica less to spare. "anneal status" gives the figures.'
          runbook: docs/how-to/alerts.md#annealnodeslow

  # The processes of a host have the label `host`. It replaces their `instance`, so that an alert fires once for each host.
  # On a shared port, they have one `instance`, and only `node` tells them apart.
  # A range can hold the series of a pod's old and new address. `address` keeps them apart until they are aggregated.
  - name: anneal-alerts
    rules:
      # A node that is cut off cannot tell that from an outage of all others. So the nodes that reach the most members speak
      # for the cluster, and the rest are *isolated*. Each speaker counts, because only a node itself knows what data it lacks.
      - record: anneal:members_reached
        expr: >-
          anneal_cluster_members - on (cluster, namespace, job, pod, instance, node)
          sum by (cluster, namespace, job, pod, instance, node) (1 - anneal_peer_up)
          or on (cluster, namespace, job, pod, instance, node) anneal_cluster_members
      - record: anneal:isolated
        expr: >-
          anneal:members_reached < bool on (cluster, namespace, job) group_left ()
          max by (cluster, namespace, job) (anneal:members_reached)
      # An isolated node in a minority is itself the fault, so its complaints about its peers raise no alert.
      - record: anneal:cut_off
        expr: >-
          anneal:isolated * on (cluster, namespace, job, pod, instance, node)
          (2 * anneal:members_reached < bool on (cluster, namespace, job, pod, instance, node) anneal_cluster_members)
      # How far behind each member is. Several nodes report the same member, so the highest figure counts, and never the sum.
      - record: anneal:rows_behind
        expr: >-
          max by (cluster, namespace, job, member) (
          anneal_entropy_backlog_rows unless on (cluster, namespace, job, pod, instance, node) anneal:isolated == 1)
      # A node that knows of no missing rows reports 0. That must not stand in for a figure that the other nodes do not know yet.
      - record: anneal:partitions_behind
        expr: >-
          max by (cluster, namespace, job, member) (
          (anneal_repair_differing_partitions > 0 or anneal_repair_differing_partitions unless on (cluster, namespace, job, member) anneal:rows_behind > 0)
          unless on (cluster, namespace, job, pod, instance, node) anneal:isolated == 1)
      - record: anneal:catch_up_seconds
        expr: >-
          max by (cluster, namespace, job, member) (
          (anneal_repair_catch_up_seconds > 0 or anneal_repair_catch_up_seconds unless on (cluster, namespace, job, member) anneal:rows_behind > 0)
          unless on (cluster, namespace, job, pod, instance, node) anneal:isolated == 1)
      - record: anneal:host_down
        expr: avg without (node) (label_replace(anneal:up, "instance", "$1", "host", "(.+)")) < 1

      - alert: AnnealNodeDown
        # A node is down while it is cloned. That pages no one as long as the copy advances and no other host is down.
        expr: >-
          anneal:host_down unless on (cluster, namespace, job) (count by (cluster, namespace, job) (anneal:host_down) == 1
          and sum by (cluster, namespace, job) (rate(anneal_clone_sent_bytes_total[5m])) > 0)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ if gt $value 0.0 }}a process of {{ end }}{{ $labels.instance }} does not answer Prometheus'
          description: 'The process has exited, hangs or is unreachable. Its partitions have one replica less.'
          runbook: docs/how-to/alerts.md#annealnodedown

      - alert: AnnealClusterGone
        # Kubernetes removes the target of a pod that is deleted or pending, so there is no `up` that could be 0.
        expr: count by (cluster, namespace, job) (last_over_time(anneal:up[1d])) unless count by (cluster, namespace, job) (anneal:up)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'all nodes of {{ $labels.job }} have disappeared from Prometheus'
          description: 'Their pods are deleted or pending, or service discovery no longer finds them.'
          runbook: docs/how-to/alerts.md#annealclustergone

      - alert: AnnealCrashLoop
        # A node that is back within a minute never raises AnnealNodeDown. A pod that is recreated has a new address each time.
        expr: >-
          max without (node, address) (label_replace(label_replace(
          changes(anneal_process_start_time_seconds[30m]) >= 3 or resets(anneal:up[30m]) >= 3,
          "address", "$1", "instance", "(.+)"), "instance", "$1", "host", "(.+)"))
          or on (cluster, namespace, job, pod) label_replace(
          count by (cluster, namespace, job, pod) (count by (cluster, namespace, job, pod, address) (
          label_replace(last_over_time(anneal:up{pod!=""}[30m]), "address", "$1", "instance", "(.+):[0-9]+"))) - 1 >= 3,
          "instance", "$1", "pod", "(.+)")
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} keeps going down'
          description: 'It has restarted or stopped answering {{ $value }} times in 30 minutes.'
          runbook: docs/how-to/alerts.md#annealcrashloop

      - alert: AnnealPeerDown
        expr: >-
          min by (cluster, namespace, job, peer) (label_replace(label_replace(
          anneal_peer_up unless on (cluster, namespace, job, pod, instance, node) anneal:cut_off == 1,
          "id", "$1", "peer", "(.+)"), "peer", "$1", "peer_host", "(.+)")) == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'a node cannot reach {{ $labels.peer }}'
          description: 'At least one node has no connection to {{ $labels.peer }}. If that peer is up, the network between them is cut.'
          runbook: docs/how-to/alerts.md#annealpeerdown

      - alert: AnnealDataUnavailable
        expr: >-
          max by (cluster, namespace, job, operation) (
          anneal_cluster_unavailable_ratio unless on (cluster, namespace, job, pod, instance, node) anneal:isolated == 1) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value | humanizePercentage }} of the keys cannot reach their {{ $labels.operation }} quorum'
          description: 'Too many of their replicas are down, full, behind or on disks that hang. "anneal status" names the nodes.'
          runbook: docs/how-to/alerts.md#annealdataunavailable

      - alert: AnnealNoVotingMajority
        expr: >-
          max by (cluster, namespace, job) (
          anneal_cluster_problems{kind="votes"} unless on (cluster, namespace, job, pod, instance, node) anneal:isolated == 1) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'some consistent keys have no quorum'
          description: 'Too many of their replicas are down or have lost data. "anneal status" names them, and the way out.'
          runbook: docs/how-to/alerts.md#annealnovotingmajority

      - alert: AnnealReplicaNotVoting
        expr: >-
          sum without (node) (label_replace(
          anneal_consistent_partitions_abstaining > 0 and changes(anneal_consistent_partitions_abstaining[10m]) == 0,
          "instance", "$1", "host", "(.+)"))
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} does not vote in {{ $value }} partitions'
          description: 'It is not catching up. Their consistent keys are unavailable, or will be after one more failure.'
          runbook: docs/how-to/alerts.md#annealreplicanotvoting

      - alert: AnnealReplicasDiffer
        expr: max by (cluster, namespace, job, pod, instance) (label_replace(anneal_cluster_problems{kind="differences"}, "instance", "$1", "host", "(.+)")) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} knows of a difference that does not go away'
          description: 'A replica lacks writes. "anneal status" names it, and says why.'
          runbook: docs/how-to/alerts.md#annealreplicasdiffer

      - alert: AnnealQuorumFailures
        expr: >-
          sum by (cluster, namespace, job, pod, instance) (label_replace(label_replace(
          anneal:quorum_failures:rate5m, "address", "$1", "instance", "(.+)"), "instance", "$1", "host", "(.+)")) > 0.02
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'requests at {{ $labels.instance }} fail to reach a quorum'
          description: '{{ $value | printf "%.2f" }} requests per second ended with quorum_unavailable or timeout.'
          runbook: docs/how-to/alerts.md#annealquorumfailures

      - alert: AnnealNodeOverloaded
        expr: max without (node) (label_replace(anneal_http_shed_ratio, "instance", "$1", "host", "(.+)")) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} is overloaded'
          description: 'It does not serve {{ $value | humanizePercentage }} of its requests. Send fewer, spread the clients over all nodes, or add processes or nodes.'
          runbook: docs/how-to/alerts.md#annealnodeoverloaded

      - alert: AnnealRepairAge
        # 20 times the default of repair.intervalMs. Pairs that were never compared count as infinitely old.
        expr: >-
          max by (cluster, namespace, job, pod, instance, peer) (label_replace(label_replace(label_replace(
          anneal_repair_oldest_equal_age_seconds > 1200 unless on (cluster, namespace, job, pod, instance, node) anneal:cut_off == 1,
          "instance", "$1", "host", "(.+)"), "id", "$1", "peer", "(.+)"), "peer", "$1", "peer_host", "(.+)"))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'a partition of {{ $labels.instance }} has not been verified with {{ $labels.peer }} for a long time'
          description: 'Last verified {{ $value | humanizeDuration }} ago. Its tombstones cannot be collected until it is verified again.'
          runbook: docs/how-to/alerts.md#annealrepairage

      - alert: AnnealFallingBehind
        expr: >-
          sum by (cluster, namespace, job, from_region, to_region) (rate(anneal_entropy_diverged_rows_total[5m]))
          > 1.1 * sum by (cluster, namespace, job, from_region, to_region) (rate(anneal_entropy_converged_rows_total[5m]))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'replicas in {{ or $labels.to_region "the cluster" }} miss more writes than repair delivers'
          description: '{{ $value | printf "%.2f" }} copies of rows go missing per second.'
          runbook: docs/how-to/alerts.md#annealfallingbehind

      - alert: AnnealBucketNearlyFull
        expr: max by (cluster, namespace, job, bucket) (anneal_bucket_quota_used_ratio) >= 0.9
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'bucket {{ $labels.bucket }} is close to its quota, or has reached it'
          description: 'It uses {{ $value | humanizePercentage }} of its quota. At 100%, every write but a delete is refused.'
          runbook: docs/how-to/alerts.md#annealbucketnearlyfull

      - alert: AnnealManySiblings
        # Prometheus 3 stores the bound as 8.0, and earlier releases as 8.
        expr: >-
          sum by (cluster, namespace, job) (rate(anneal_read_siblings_count[5m]))
          - sum by (cluster, namespace, job) (rate(anneal_read_siblings_bucket{le=~"8|8.0"}[5m])) > 0.01
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'clients keep reading keys with more than 8 siblings'
          description: '{{ $value | printf "%.2f" }} gets per second find such a key. `anneal status` names it.'
          runbook: docs/how-to/alerts.md#annealmanysiblings

      - alert: AnnealDivergenceGrowing
        # Differences are found faster than rows are shipped.
        expr: >-
          sum by (cluster, namespace, job, pod, instance) (label_replace(label_replace(
          rate(anneal_repair_differences_total[10m]), "address", "$1", "instance", "(.+)"), "instance", "$1", "host", "(.+)"))
          > 1.5 * sum by (cluster, namespace, job, pod, instance) (label_replace(label_replace(
          rate(anneal_repair_rows_sent_total[10m]) + rate(anneal_repair_rows_received_total[10m]),
          "address", "$1", "instance", "(.+)"), "instance", "$1", "host", "(.+)")) + 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'replicas of {{ $labels.instance }} diverge faster than they are repaired'
          description: '{{ $value | humanize }} keys per second are found to differ.'
          runbook: docs/how-to/alerts.md#annealdivergencegrowing

      - alert: AnnealHintBacklog
        # Half of the default of hints.maxBytesPerTarget, or half of hints.maxAgeMs.
        expr: >-
          max by (cluster, namespace, job, pod, instance, target) (label_replace(label_replace(label_replace(
          (anneal_hints_bytes > 134217728 or anneal_hints_oldest_age_seconds > 5400)
          unless on (cluster, namespace, job, pod, instance, node) anneal:cut_off == 1,
          "instance", "$1", "host", "(.+)"), "id", "$1", "target", "(.+)"), "target", "$1", "target_host", "(.+)"))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} keeps many or old hints for {{ $labels.target }}'
          description: 'Beyond the size or age limit, anti-entropy takes over. No data is lost, but the target catches up more slowly.'
          runbook: docs/how-to/alerts.md#annealhintbacklog

      - alert: AnnealWatermarkStalled
        # Tombstones have outlived their grace period by hours, and a replica may still lack them.
        expr: >-
          sum without (node, address) (label_replace(label_replace(
          min_over_time(anneal_tombstones_waiting{reason="not_proven"}[1h]) > 0,
          "address", "$1", "instance", "(.+)"), "instance", "$1", "host", "(.+)"))
        for: 3h
        labels:
          severity: warning
        annotations:
          summary: 'tombstones on {{ $labels.instance }} cannot be proven to have reached all replicas'
          description: '{{ $value | humanize }} tombstones wait. They use disk space, but the data is correct.'
          runbook: docs/how-to/alerts.md#annealwatermarkstalled

      - alert: AnnealResurrectionAlarm
        expr: sum without (node) (label_replace(anneal_quarantined_versions, "instance", "$1", "host", "(.+)")) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'deleted versions were resurrected on {{ $labels.instance }} and are in quarantine'
          description: '{{ $value | humanize }} versions stay in quarantine until an operator restores or drops them.'
          runbook: docs/how-to/alerts.md#annealresurrectionalarm

      - alert: AnnealDamageFound
        expr: >-
          sum by (cluster, namespace, job, pod, instance) (label_replace(label_replace(increase(anneal_storage_damaged_rows_total[1h])
          + increase(anneal_storage_unreadable_slices_total[1h])
          + increase(anneal_scrub_damaged_leaves_total[1h])
          + increase(anneal_hints_damaged_total[1h]), "address", "$1", "instance", "(.+)"), "instance", "$1", "host", "(.+)")) > 0
          or sum by (cluster, namespace, job, pod, instance) (label_replace(
          time() - (anneal_storage_salvaged_timestamp_seconds > 0) < bool 3600, "instance", "$1", "host", "(.+)")) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'the disk of {{ $labels.instance }} returned damaged data'
          description: 'The node fetches the damaged rows from the other replicas. Check the disk before more copies are lost.'
          runbook: docs/how-to/alerts.md#annealdamagefound

      - alert: AnnealClockWrong
        expr: max by (cluster, namespace, job, pod, instance) (label_replace(abs(anneal_clock_offset_seconds), "instance", "$1", "host", "(.+)")) > 2
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'the clock of {{ $labels.instance }} is wrong'
          description: 'Correct it. A second wrong clock could make values and locks expire early.'
          runbook: docs/how-to/alerts.md#annealclockwrong

      - alert: AnnealTimeUnknown
        expr: min by (cluster, namespace, job, pod, instance) (label_replace(anneal_clock_agreed, "instance", "$1", "host", "(.+)")) == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'no other host confirms the time of {{ $labels.instance }}'
          description: 'The node neither proposes for consistent keys nor collects. Correct the clocks, or start another member.'
          runbook: docs/how-to/alerts.md#annealtimeunknown

      - alert: AnnealDiskNearlyFull
        expr: min without (node) (label_replace((anneal_disk_free_bytes < anneal_disk_free_warning_bytes) / anneal_disk_size_bytes, "instance", "$1", "host", "(.+)"))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the disk of {{ $labels.instance }} is nearly full'
          description: '{{ $value | humanizePercentage }} is free. Below limits.minFreeDiskBytes the node refuses values, but still serves reads and deletes.'
          runbook: docs/how-to/alerts.md#annealdisknearlyfull

      - alert: AnnealWritesThrottled
        expr: >-
          max without (node, address) (label_replace(label_replace(
          rate(anneal_storage_throttled_seconds_total[5m]), "address", "$1", "instance", "(.+)"), "instance", "$1", "host", "(.+)")) > 0.5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} slows its writers'
          description: 'Compactions cannot keep up with the writes. Writes that would wait more than a second are refused.'
          runbook: docs/how-to/alerts.md#annealwritesthrottled

      - alert: AnnealRepairPaused
        expr: >-
          max without (node, address) (label_replace(label_replace(
          min_over_time(anneal_repair_pace{state="paused"}[5m]), "address", "$1", "instance", "(.+)"), "instance", "$1", "host", "(.+)")) == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'repair of {{ $labels.instance }} has paused for a long time'
          description: 'An operator has paused or disabled it.'
          runbook: docs/how-to/alerts.md#annealrepairpaused

      - alert: AnnealBehind
        expr: >-
          sum without (node) (label_replace(
          min_over_time(anneal_watermark_partitions_behind[30m]) > 0
          and anneal_watermark_partitions_behind >= anneal_watermark_partitions_behind offset 30m,
          "instance", "$1", "host", "(.+)"))
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} lacks data in some partitions, and does not catch up'
          description: 'Its disk is new or an old copy. It serves no reads for {{ $value | humanize }} partitions until they are repaired, and that number has not fallen for half an hour.'
          runbook: docs/how-to/alerts.md#annealbehind

      - alert: AnnealChangeStuck
        # A change runs, but no node moves a row or finishes a partition.
        expr: >-
          max by (cluster, namespace, job, phase) (anneal_membership_phase{phase!="settled"}) == 1
          unless on (cluster, namespace, job) sum by (cluster, namespace, job) (increase(anneal_membership_rows_moved_total[5m])
          + increase(anneal_membership_rows_handed_over_total[5m])
          + changes(anneal_membership_partitions_waiting[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'a membership change is stuck in the phase {{ $labels.phase }}'
          description: 'No row has moved and no partition has finished for 10 minutes or more. "anneal node status" names the node that the change waits for.'
          runbook: docs/how-to/alerts.md#annealchangestuck

      - alert: AnnealBackupOld
        expr: min by (cluster, namespace, job) (anneal_backup_age_seconds) > 1.5 * min by (cluster, namespace, job) (anneal_backup_interval_seconds)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'the cluster has no recent backup'
          description: 'A backup is overdue by half of backup.intervalMs or more. Newer writes would be lost with the cluster.'
          runbook: docs/how-to/alerts.md#annealbackupold

      - alert: AnnealCertificateExpiring
        expr: min by (cluster, namespace, job, pod, instance) (label_replace(anneal_tls_certificate_expiry_seconds, "instance", "$1", "host", "(.+)")) < 14 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'the certificate of {{ $labels.instance }} expires soon'
          description: 'Less than 14 days are left. Once it has expired, clients and peers cannot connect.'
          runbook: docs/how-to/alerts.md#annealcertificateexpiring

      - alert: AnnealCaExpiring
        expr: min by (cluster, namespace, job) (anneal_tls_ca_expiry_seconds) < 30 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'the CA of the cluster expires soon'
          description: 'Less than 30 days are left. All its certificates end with it.'
          runbook: docs/how-to/alerts.md#annealcaexpiring

      - alert: AnnealTlsReloadFailed
        expr: max without (node) (label_replace(anneal_tls_reload_failed, "instance", "$1", "host", "(.+)")) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cannot use its TLS files'
          description: 'It serves with the earlier ones, but would not start again. "anneal doctor" gives the reason.'
          runbook: docs/how-to/alerts.md#annealtlsreloadfailed
