import type { Cluster } from './cluster.ts'
import { ingest } from './ingest.ts'
import { type Quorum, regionOf, union, type View } from './layouts.ts'
import type { Node, Read, Write } from './node.ts'
import {
  acknowledge,
  askReplica,
  beginRead,
  beginWrite,
  canCoordinate,
  objectOf,
  resumeWrite,
  sendToFallback,
  sendWrite
} from './requests.ts'
import { type Context, contextOf, type Versions } from './versions.ts'

interface DelayedMessage {
  readonly from: Node
  readonly to: Node
  readonly view: View
  readonly write: Write
  readonly object: Versions
}

const blind = contextOf([])
const contextsMax = 12

/** Random requests over a network that loses, delays and repeats messages. */
export class Clients {
  readonly #cluster: Cluster
  readonly #contexts: Context[] = []
  readonly #delayed = new Set<DelayedMessage>()
  /** Each is the n of "one in n", and differs from life to life. */
  readonly #odds: Readonly<Record<'pause' | 'loss' | 'fallback' | 'hint', number>>

  readonly #hasRegions: boolean

  constructor(cluster: Cluster, hasRegions = false) {
    this.#hasRegions = hasRegions
    const { random } = cluster
    this.#cluster = cluster
    this.#odds = {
      pause: 2 << random.below(3),
      loss: 2 << random.below(3),
      fallback: 1 + random.below(3),
      hint: 1 + random.below(3) ** 4
    }
  }

  write(node: Node, context = this.#someContext(), isTombstone = this.#cluster.oneIn(3)): void {
    const cluster = this.#cluster
    if (!canCoordinate(node)) return
    const quorum = cluster.oneIn(5) ? 'one' : this.#quorumAt(node)
    const write = beginWrite(cluster, node, { context, isTombstone, quorum })
    if (cluster.oneIn(2) && acknowledge(cluster, write)) this.#end(node, write)
    while (node.writes.has(write) && !cluster.oneIn(this.#odds.pause)) this.#stepWrite(node, write)
  }

  read(node: Node): void {
    const read = beginRead(this.#cluster, node, this.#quorumAt(node))
    while (node.reads.has(read) && !this.#cluster.oneIn(this.#odds.pause))
      this.#stepRead(node, read)
  }

  readAndDelete(node: Node): void {
    this.read(node)
    this.write(node, this.#contexts.at(-1), true)
  }

  /** Takes each request of a node one step further. */
  continueRequests(node: Node): void {
    for (const write of node.writes) this.#stepWrite(node, write)
    for (const read of node.reads) this.#stepRead(node, read)
  }

  timeOutMostWrites(): void {
    for (const node of this.#cluster.nodes) {
      for (const write of node.writes) if (!this.#cluster.oneIn(4)) this.#end(node, write)
    }
  }

  /** A delayed message arrives, perhaps not for the last time. */
  deliverDelayed(): void {
    const message = this.#cluster.pick([...this.#delayed])
    if (message === undefined) return
    if (!this.#cluster.oneIn(4)) this.#delayed.delete(message)
    this.#arrive(message)
  }

  deliverAllDelayed(): void {
    for (const message of this.#delayed) this.#arrive(message)
  }

  #arrive({ from, to, view, write, object }: DelayedMessage): void {
    const cluster = this.#cluster
    if (!to.isUp || (cluster.rules.fence && to.view !== view)) return
    const isTaken = ingest(cluster, to, object, from.isUp && from.view === to.view ? from : null)
    if (isTaken && write.view === view) write.answers = union(write.answers, [to.id])
  }

  #quorumAt({ id }: Node): Quorum {
    return this.#hasRegions && !this.#cluster.oneIn(4) ? regionOf(id) : 'majority'
  }

  #someContext(): Context {
    const cluster = this.#cluster
    if (cluster.oneIn(3)) return blind
    return (cluster.oneIn(2) ? this.#contexts.at(-1) : cluster.pick(this.#contexts)) ?? blind
  }

  #stepWrite(node: Node, write: Write): void {
    const cluster = this.#cluster
    if (!resumeWrite(cluster, node, write)) return
    const { view } = write
    const to = cluster.pick(cluster.among(view.holders.filter((id) => !write.answers.includes(id))))
    if (to !== undefined) this.#send(node, write, to)
    if (acknowledge(cluster, write) || cluster.oneIn(5)) this.#end(node, write)
  }

  #send(from: Node, write: Write, to: Node): void {
    const cluster = this.#cluster
    if (cluster.oneIn(this.#odds.loss)) {
      const object = objectOf(cluster, from, write)
      if (cluster.oneIn(2)) this.#delayed.add({ from, to, view: write.view, write, object })
    } else if (cluster.areConnected(from, to)) sendWrite(cluster, from, write, to)
    else if (cluster.oneIn(this.#odds.fallback)) {
      const fallback = cluster.pick(cluster.nodes.filter(({ isHolder }) => !isHolder))
      if (fallback !== undefined) sendToFallback(cluster, from, write, { fallback, target: to })
    }
  }

  /** The coordinator may keep hints for the replicas in force that missed the write. */
  #end(node: Node, write: Write): void {
    const cluster = this.#cluster
    node.writes.delete(write)
    for (const id of node.view.replicas) {
      if (id === node.id || write.answers.includes(id) || write.hinted.includes(id)) continue
      if (cluster.oneIn(this.#odds.hint)) node.addHint(id, objectOf(cluster, node, write))
    }
  }

  #stepRead(node: Node, read: Read): void {
    const cluster = this.#cluster
    const replica = cluster.pick(cluster.among(node.view.replicas))
    const result = replica && askReplica(cluster, node, read, replica)
    if (result) this.#contexts.push(contextOf(result))
    if (this.#contexts.length > contextsMax) this.#contexts.shift()
  }
}
