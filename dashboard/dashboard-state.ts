import type { Node } from '../server/node/node.ts'
import type { EventTexts } from './event-feed.ts'
import type { StateEvent } from './event-schemas.ts'

/** Asking a node and describing a partition take time, so a large cluster is described less often. */
const refreshMs = { perNode: 100, perPartition: 1, max: 20_000 }

/** Turns the cluster's overview into the dashboard's events. */
export class DashboardState {
  readonly #node: Node
  readonly #onCollected: (events: EventTexts) => void
  #collected: EventTexts = new Map()
  #dueMs = 0
  #isCollecting = false
  #peersUp = 0

  constructor(node: Node, onCollected: (events: EventTexts) => void) {
    this.#node = node
    this.#onCollected = onCollected
  }

  /** Returns the latest events, and asks the cluster for new ones if they are due. */
  read(): EventTexts {
    const { clock, cluster, peers } = this.#node
    const peersUp = cluster.others.filter(({ id }) => peers.isUp(id)).length
    // A failure shows sooner.
    if (peersUp !== this.#peersUp)
      this.#dueMs = Math.min(this.#dueMs, clock.monotonic() + (peersUp * refreshMs.perNode) / 4)
    this.#peersUp = peersUp
    if (!this.#isCollecting && clock.monotonic() >= this.#dueMs) void this.#collect()
    return this.#events
  }

  get #events(): EventTexts {
    const { id, clock, config } = this.#node
    const state: StateEvent = { at: clock.now(), node: id, cluster: config.cluster.name }
    return new Map(this.#collected).set('state', JSON.stringify(state))
  }

  async #collect(): Promise<void> {
    const { overview, topology, cluster, clock, log } = this.#node
    const { perNode, perPartition, max } = refreshMs
    const waitMs = perNode * cluster.others.length + perPartition * cluster.ring.partitions
    this.#dueMs = clock.monotonic() + Math.min(max, waitMs)
    this.#isCollecting = true
    try {
      const described = await overview.collect()
      // These parts change at different times, and only a part that has changed is sent.
      const { nodes, history, ...summary } = described.overview
      const events = { summary, nodes, history, map: described.map, topology: topology.describe() }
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
