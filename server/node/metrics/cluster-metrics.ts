import type { Overview } from '../../status/schemas.ts'
import { findingKinds, healthStates } from '../../status/schemas.ts'
import type { Node } from '../node.ts'
import type { MetricTable } from './node-metrics.ts'

/** Scrapes share a description of the cluster for this long, because it is expensive. */
const keepMs = 100

/**
 * The metrics of the cluster's health, as far as this node knows it. A scrape asks no peer, so an alert must take the
 * worst value of all nodes.
 */
export function clusterMetrics({ overview, clock }: Node): () => MetricTable {
  let latest: Overview
  let describedMs = -Infinity
  return () => {
    if (clock.monotonic() - describedMs > keepMs) {
      latest = overview.describeAlone()
      describedMs = clock.monotonic()
    }
    const { health, findings } = latest
    const problems = (kind: string) =>
      findings.filter((each) => each.kind === kind && each.severity === 'problem').length
    return {
      anneal_clock_offset_seconds: [
        "The wall clock of this machine minus the cluster's time",
        (clock.report.wallMs - clock.now()) / 1000
      ],
      anneal_clock_agreed: ["1 if this node knows the cluster's time", Number(clock.isAgreed)],
      anneal_cluster_health: [
        '1 for the health of the cluster, as far as this node knows it',
        healthStates.map((state) => [state, Number(health.state === state)]),
        'state'
      ],
      anneal_cluster_unavailable_ratio: [
        'Share of the keys that cannot reach the default quorum',
        [
          ['read', health.unreadable],
          ['write', health.unwritable]
        ],
        'operation'
      ],
      anneal_cluster_copies_missing: [
        'The most replicas of one partition that are down',
        health.copiesMissing
      ],
      anneal_cluster_problems: [
        'Problems that this node knows of, as `anneal status` lists them',
        findingKinds.map((kind) => [kind, problems(kind)]),
        'kind'
      ]
    }
  }
}
