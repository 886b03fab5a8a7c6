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

/** Turns the cluster's overview into the dashboard's events. */
export class DashboardState {
  readonly #node: Node
  readonly #onCollected: (events: EventTexts) => void
  #collected: EventTexts = new Map()
  #dueMs = 0
  #isCollecting = false
  #ownState = ''

  constructor(node: Node, onCollected: (events: EventTexts) => void) {
    this.#node = node
    this.#onCollected = onCollected
  }

  /** Returns the latest events, and asks the cluster for new ones if they are due. */
  poll(): EventTexts {
    const nowMs = this.#node.clock.monotonic()
    const ownState = this.#describeOwnState()
    if (ownState !== this.#ownState)
      this.#dueMs = Math.min(this.#dueMs, nowMs + this.#waitMs * shareAfterChange)
    this.#ownState = ownState
    if (!this.#isCollecting && nowMs >= this.#dueMs) void this.#collect()
    return this.#events
  }

  get #waitMs(): number {
    const { others, ring } = this.#node.cluster
    const { perNode, nodesFree, perPartition, max } = refreshMs
    const nodes = Math.max(0, others.length - nodesFree)
    return Math.min(max, perNode * nodes + perPartition * ring.partitions)
  }

  /**
   * Summarises the state that this node knows without asking its peers. The text changes after a failure, an alarm or
   * an operator's action.
   */
  #describeOwnState(): string {
    const { cluster, peers, history, repair } = this.#node
    const up = cluster.others.filter(({ id }) => peers.isUp(id)).length
    const events = history.entries.flatMap(({ kind, id, outcome }) =>
      kind === 'background' ? [] : id + outcome
    )
    return `${up} ${cluster.digest} ${repair.service.isPaused} ${events}`
  }

  get #events(): EventTexts {
    const { id, clock, config } = this.#node
    const refreshSeconds = Math.ceil(this.#waitMs / 1000)
    const state: StateEvent = {
      at: clock.now(),
      node: id,
      cluster: config.cluster.name,
      refreshSeconds
    }
    return new Map(this.#collected).set('state', JSON.stringify(state))
  }

  async #collect(): Promise<void> {
    const { overview, membership, clock, log } = this.#node
    this.#dueMs = clock.monotonic() + this.#waitMs
    this.#isCollecting = true
    try {
      const described = await overview.collect()
      // These parts change at different times, and only a part that has changed is sent.
      const { nodes, history, hotKeys, ...summary } = described.overview
      const events = {
        summary,
        nodes,
        history,
        hotKeys,
        map: described.map,
        membership: membership.describe()
      }
      this.#collected = new Map(
        Object.entries(events).map(([name, data]) => [name, JSON.stringify(data)])
      )
      this.#onCollected(this.#events)
    } catch (error) {
      log.warn({ err: error }, 'cannot describe the cluster for the dashboard')
    }
    this.#isCollecting = false
  }
}
