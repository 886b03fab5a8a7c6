import { type SeededRandom, seededRandom } from '../../support/seeded-random.ts'
import { History } from './history.ts'
import {
  type Layout,
  type Metadata,
  mergeMetadata,
  type NodeId,
  type NodeIds,
  type View,
  viewOf
} from './layouts.ts'
import { Node, unfilled } from './node.ts'
import type { Rules } from './rules.ts'
import { type Counters, includes, noCounters } from './versions.ts'

export const allIds: NodeIds = [0, 1, 2, 3, 4, 5]
const firstReplicas: NodeIds = [0, 1, 2]

/** What the nodes have told each other in one epoch. Any node in that epoch may use it. */
class EpochRecord {
  /** For each initiator, the peers that it was found equal with. */
  readonly equal = new Map<NodeId, NodeIds>()
  /** The relayed pair proofs. */
  readonly proofs = new Map<number, Counters>()
  /** The nodes that have stated "no leftovers", each with its metadata. */
  readonly statements = new Map<NodeId, Metadata>()
}

export type Log = (line: string) => void

/** Six nodes, the network between them, and the true history of one key. */
export class Cluster {
  readonly rules: Rules
  readonly random: SeededRandom
  readonly log: Log | undefined
  readonly nodes: readonly Node[]
  readonly history = new History()
  /** One table for all epochs. Every node knows a report at once, which is the worst case. */
  reports = noCounters
  /** These nodes reach only each other. */
  cutOff: NodeIds = []
  versionCount = 0
  readonly #views = new Map<string, View>()
  readonly #records = new Map<View | null, EpochRecord>()
  #incarnations = allIds.length

  constructor(seed: number, rules: Rules, log?: Log) {
    this.rules = rules
    this.random = seededRandom(seed)
    this.log = log
    const first: Layout = {
      number: 0,
      author: 0,
      replicas: firstReplicas,
      members: allIds,
      dead: []
    }
    const metadata = { announced: [first], enforced: [first], complete: first, settled: first }
    this.nodes = allIds.map((id) => new Node(id, metadata, this.viewOf(metadata)))
  }

  node(id: NodeId): Node {
    const node = this.nodes[id]
    if (node === undefined) throw new RangeError(`the model has no node ${id}`)
    return node
  }

  among(ids: NodeIds): Node[] {
    return ids.map((id) => this.node(id))
  }

  pick<T>(items: readonly T[]): T | undefined {
    return items[this.random.below(items.length)]
  }

  oneIn(count: number): boolean {
    return this.random.below(count) === 0
  }

  /** Returns one object for each epoch, so views can be compared by identity. */
  viewOf(metadata: Metadata): View {
    const view = viewOf(metadata, this.rules)
    if (!this.#views.has(view.epoch)) this.#views.set(view.epoch, view)
    return this.#views.get(view.epoch) ?? view
  }

  /** A mutant passes false for `isPerEpoch` and gets one record for all epochs. */
  recordOf(view: View, isPerEpoch = true): EpochRecord {
    const key = isPerEpoch ? view : null
    const record = this.#records.get(key) ?? new EpochRecord()
    this.#records.set(key, record)
    return record
  }

  areConnected(a: Node, b: Node): boolean {
    return a.isUp && b.isUp && this.cutOff.includes(a.id) === this.cutOff.includes(b.id)
  }

  /** Whether a message arrives and passes the fence. */
  canTalk(a: Node, b: Node): boolean {
    return (a.view === b.view || !this.rules.fence) && this.areConnected(a, b)
  }

  /** Filled and not behind: no reachable holder has a watermark above this node's floor. */
  isCurrent(node: Node): boolean {
    const { isFilled, floor } = node.disk
    const isAhead = (peer: Node) =>
      !includes(floor, peer.disk.watermark) && this.canTalk(node, peer)
    return isFilled && !node.view.holders.some((id) => isAhead(this.node(id)))
  }

  /** Merges facts into a node's metadata, and moves the node to the epoch that follows. */
  learn(node: Node, facts: Partial<Metadata>): void {
    const { disk, isHolder: wasHolder } = node
    const metadata = mergeMetadata(disk.metadata, facts)
    if (metadata === disk.metadata) return
    disk.metadata = metadata
    const view = this.viewOf(metadata)
    if (view === node.view) return
    this.log?.(`${node} enters the epoch: ${view.epoch}`)
    node.view = view
    node.confirmed.clear()
    if (this.rules.proofsOfOneEpoch) disk.proofs = unfilled.proofs
    if (!node.isHolder && this.rules.formerReplicaIsUnfilled) Object.assign(disk, unfilled)
    if (node.isHolder && !wasHolder && disk.row.length > 0) this.renewIncarnation(node)
  }

  /** Tells all reachable nodes what this node knows. */
  spread(from: Node): void {
    for (const to of this.nodes) if (this.areConnected(from, to)) this.learn(to, from.disk.metadata)
  }

  /** Asks all reachable nodes what they know. */
  gather(to: Node): void {
    for (const from of this.nodes)
      if (this.areConnected(from, to)) this.learn(to, from.disk.metadata)
  }

  renewIncarnation(node: Node): void {
    node.endedIncarnations.push(node.incarnation)
    node.incarnation = this.#incarnations++
  }

  /** Ends all cuts and pauses. */
  reconnect(): void {
    this.cutOff = []
    for (const node of this.nodes) node.isUp = !node.isDead
  }
}
