import { quorumNames } from '../ring/replication.ts'
import type { MembershipApi } from '../server/api/cluster-api.ts'
import type { NodeEnvironment } from '../server/api/environment.ts'
import type { StatusApi } from '../server/api/status-api.ts'
import { type Grant, hasAllBuckets } from '../server/cluster/access/permissions.ts'
import { visibleHotKeys } from '../server/status/collect/hot-keys.ts'
import { limitedView } from '../server/status/describe-cluster.ts'
import type { eventSchemas, StateEvent } from './event-schemas.ts'

/** The data of one event, as JSON. */
export interface DashboardEvent {
  /** All of the data. The feed compares it to find the events that have changed. */
  readonly json: string
  /** Returns the data without what an access token may not see. */
  visibleTo(grant: Grant): string
}

type DashboardEvents = ReadonlyMap<string, DashboardEvent>
type CollectedName = Exclude<keyof typeof eventSchemas, 'state'>

interface DashboardSources {
  readonly environment: NodeEnvironment
  readonly status: StatusApi
  readonly membership: Pick<MembershipApi, 'describe'>
}

/**
 * The refresh interval grows with the nodes beyond `nodesFree`, and with the partitions. Asking one node takes over a
 * millisecond of CPU, so a cluster of a hundred nodes is described only every 24 seconds. That keeps this node below
 * 1 % of a core.
 */
const refreshMs = { perNode: 250, nodesFree: 5, perPartition: 1, max: 60_000 }
/** When this node's own state changes, the wait for the next refresh shrinks to this fraction. */
const shareAfterChange = 0.1

/**
 * Turns the cluster's overview into the dashboard's events. The returned function gives the latest events, and asks the
 * cluster for new ones if they are due.
 */
export function pollDashboardState(
  sources: DashboardSources,
  onCollected: (events: DashboardEvents) => void
): () => DashboardEvents {
  const { status } = sources
  const { clock, log } = sources.environment
  let collected: DashboardEvents = new Map()
  let dueMs = 0
  let isCollecting = false
  let lastFingerprint: string | null = null
  const events = () => new Map(collected).set('state', openEvent(stateEventOf(sources)))

  async function collect(): Promise<void> {
    dueMs = clock.monotonic() + waitMsOf(status)
    isCollecting = true
    try {
      collected = new Map(Object.entries(await collectEvents(sources)))
      onCollected(events())
    } catch (error) {
      log.warn({ err: error }, 'cannot describe the cluster for the dashboard')
    }
    isCollecting = false
  }

  return () => {
    const nowMs = clock.monotonic()
    const fingerprint = status.fingerprint()
    if (fingerprint !== lastFingerprint)
      dueMs = Math.min(dueMs, nowMs + waitMsOf(status) * shareAfterChange)
    lastFingerprint = fingerprint
    if (!isCollecting && nowMs >= dueMs) void collect()
    return events()
  }
}

function waitMsOf(status: StatusApi): number {
  const { perNode, nodesFree, perPartition, max } = refreshMs
  const { otherNodes, partitions } = status.clusterSize()
  return Math.min(max, perNode * Math.max(0, otherNodes - nodesFree) + perPartition * partitions)
}

function stateEventOf({ environment, status }: DashboardSources): StateEvent {
  const { nodeId, config, clock } = environment
  const refreshSeconds = Math.ceil(waitMsOf(status) / 1000)
  const quorums = {
    ...Object.fromEntries(quorumNames.map((name) => [name, status.quorumSize(name)])),
    r: status.quorumSize(config.replication.r),
    w: status.quorumSize(config.replication.w)
  }
  return { at: clock.now(), node: nodeId, cluster: config.cluster.name, quorums, refreshSeconds }
}

/** Describes the cluster. Each event says here what an access token with bucket patterns may see of it. */
async function collectEvents({
  status,
  membership
}: DashboardSources): Promise<Record<CollectedName, DashboardEvent>> {
  const { overview, map } = await status.describeCluster()
  // These parts change at different times, and only a part that has changed is sent.
  const { nodes, history, hotKeys, ...summary } = overview
  return {
    summary: limitedEvent(summary, (grant) => ({
      ...summary,
      replicas: limitedView.replicas(summary.replicas),
      findings: limitedView.findings(summary.findings, grant)
    })),
    nodes: limitedEvent(nodes, () => limitedView.nodes(nodes)),
    history: limitedEvent(history, () => limitedView.history(history)),
    hotKeys: {
      json: JSON.stringify(hotKeys),
      visibleTo: (grant) => JSON.stringify(visibleHotKeys(hotKeys, grant))
    },
    map: openEvent(map),
    membership: openEvent(membership.describe())
  }
}

/** Returns an event that every access token may see in full. */
function openEvent(data: object): DashboardEvent {
  const json = JSON.stringify(data)
  return { json, visibleTo: () => json }
}

/** Returns an event of which an access token with bucket patterns sees only the result of `limited`. */
function limitedEvent(data: object, limited: (grant: Grant) => object): DashboardEvent {
  const json = JSON.stringify(data)
  return {
    json,
    visibleTo: (grant) => (hasAllBuckets(grant) ? json : JSON.stringify(limited(grant)))
  }
}
