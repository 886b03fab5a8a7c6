import type { Node } from '../server/node/node.ts'
import type { EventTexts } from './event-feed.ts'
import type { StateEvent } from './event-schemas.ts'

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
  node: Node,
  onCollected: (events: EventTexts) => void
): () => EventTexts {
  const { clock, log } = node
  let collected: EventTexts = new Map()
  let dueMs = 0
  let isCollecting = false
  let lastOwnState = ''
  const events = () => new Map(collected).set('state', JSON.stringify(stateEventOf(node)))

  async function collect(): Promise<void> {
    dueMs = clock.monotonic() + waitMsOf(node)
    isCollecting = true
    try {
      collected = await collectEvents(node)
      onCollected(events())
    } catch (error) {
      log.warn({ err: error }, 'cannot describe the cluster for the dashboard')
    }
    isCollecting = false
  }

  return () => {
    const nowMs = clock.monotonic()
    const ownState = describeOwnState(node)
    if (ownState !== lastOwnState)
      dueMs = Math.min(dueMs, nowMs + waitMsOf(node) * shareAfterChange)
    lastOwnState = ownState
    if (!isCollecting && nowMs >= dueMs) void collect()
    return events()
  }
}

function waitMsOf({ cluster: { others, ring } }: Node): number {
  const { perNode, nodesFree, perPartition, max } = refreshMs
  const nodes = Math.max(0, others.length - nodesFree)
  return Math.min(max, perNode * nodes + perPartition * ring.partitions)
}

/**
 * Summarises the state that this node knows without asking its peers. The text changes after a failure, an alarm or
 * an operator's action.
 */
function describeOwnState({ cluster, peers, history, repair }: Node): string {
  const up = cluster.others.filter(({ id }) => peers.isUp(id)).length
  const events = history.entries.flatMap(({ kind, id, outcome }) =>
    kind === 'background' ? [] : id + outcome
  )
  return `${up} ${cluster.digest} ${repair.service.isPaused} ${events}`
}

function stateEventOf(node: Node): StateEvent {
  const refreshSeconds = Math.ceil(waitMsOf(node) / 1000)
  return { at: node.clock.now(), node: node.id, cluster: node.config.cluster.name, refreshSeconds }
}

async function collectEvents(node: Node): Promise<EventTexts> {
  const { overview, map } = await node.overview.collect()
  // These parts change at different times, and only a part that has changed is sent.
  const { nodes, history, hotKeys, ...summary } = overview
  const events = { summary, nodes, history, hotKeys, map, membership: node.membership.describe() }
  return new Map(Object.entries(events).map(([name, data]) => [name, JSON.stringify(data)]))
}
