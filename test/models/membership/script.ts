import { catchUp, provingRound, session, sessionsOfAllPairs } from './anti-entropy.ts'
import {
  announce,
  cancel,
  complete,
  type Plan,
  putInForce,
  settle,
  stateNoLeftovers
} from './changes.ts'
import { allIds, Cluster, type Log } from './cluster.ts'
import { die, replaceDisk } from './faults.ts'
import { handOver, handOverAll } from './handover.ts'
import { ingest } from './ingest.ts'
import type { NodeId, NodeIds, Quorum } from './layouts.ts'
import { healAndJudge, type Outcome } from './life.ts'
import type { Node } from './node.ts'
import {
  acknowledge,
  askReplica,
  beginRead,
  beginWrite,
  sendToFallback,
  sendWrite
} from './requests.ts'
import type { Rules } from './rules.ts'
import { contextOf, type Version } from './versions.ts'
import { report } from './watermarks.ts'

/** A life told step by step, for a rule that random lives rarely need. */
export type Script = (steps: Steps) => void

export function play(script: Script, rules: Rules, log?: Log): Outcome {
  const cluster = new Cluster(1, rules, log)
  script(new Steps(cluster))
  return healAndJudge(cluster)
}

interface WriteOptions {
  /** The replicas that get it, apart from the coordinator. With none and no hint, `w` is 1. */
  readonly to?: NodeIds
  readonly hint?: { readonly on: NodeId; readonly for: NodeId }
  readonly deletes?: Version
  readonly quorum?: Quorum
}

type PlanOptions = Partial<Omit<Plan, 'replicas'>>

/**
 * The steps of a script. At first all six nodes are members, and 0, 1 and 2 are the replicas. A step
 * does nothing where the rules forbid it. A node that declares a fact tells all that it reaches.
 */
export class Steps {
  readonly #cluster: Cluster

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  write(by: NodeId, { to = [], hint, deletes, quorum = 'majority' }: WriteOptions = {}): Version {
    const cluster = this.#cluster
    const node = cluster.node(by)
    const write = beginWrite(cluster, node, {
      context: contextOf(deletes === undefined ? [] : [deletes]),
      isTombstone: deletes !== undefined,
      quorum: to.length === 0 && hint === undefined ? 'one' : quorum
    })
    for (const replica of cluster.among(to)) sendWrite(cluster, node, write, replica)
    if (hint !== undefined) {
      const [fallback, target] = [cluster.node(hint.on), cluster.node(hint.for)]
      sendToFallback(cluster, node, write, { fallback, target })
    }
    acknowledge(cluster, write)
    node.writes.delete(write)
    return write.version
  }

  /** Begins a read. The returned function asks replicas until the read has its quorum. */
  read(by: NodeId, quorum?: Quorum): (...from: NodeIds) => void {
    const cluster = this.#cluster
    const node = cluster.node(by)
    const read = beginRead(cluster, node, quorum)
    return (...from) => {
      for (const replica of cluster.among(from)) {
        if (node.reads.has(read)) askReplica(cluster, node, read, replica)
      }
    }
  }

  /** An old message with this version arrives. */
  arrive(at: NodeId, version: Version): void {
    ingest(this.#cluster, this.#cluster.node(at), [version], null)
  }

  sessions(initiator: NodeId, ...responders: NodeIds): void {
    const cluster = this.#cluster
    for (const peer of cluster.among(responders)) session(cluster, cluster.node(initiator), peer)
  }

  catchUp(initiator: NodeId, responder: NodeId): void {
    catchUp(this.#cluster, this.#cluster.node(initiator), this.#cluster.node(responder))
  }

  report(by: NodeId): void {
    report(this.#cluster, this.#cluster.node(by))
  }

  /** A proving round among the holders in this node's view, with collection. */
  prove(by: NodeId): void {
    provingRound(this.#cluster, this.#cluster.node(by))
  }

  /** Compares a leftover row with one replica, and delivers no hint. */
  compare(from: NodeId, replica: NodeId): void {
    handOver(this.#cluster, this.#cluster.node(from), this.#cluster.node(replica))
  }

  /** Offers a node's leftover row and hints to these replicas. */
  handOver(from: NodeId, ...replicas: NodeIds): void {
    handOverAll(this.#cluster, this.#cluster.node(from), replicas)
  }

  announce(by: NodeId, replicas: NodeIds, options: PlanOptions = {}): void {
    this.#declare(by, (cluster, node) =>
      announce(cluster, node, { replicas, members: allIds, dead: [], ...options })
    )
  }

  putInForce(by: NodeId): void {
    this.#declare(by, putInForce)
  }

  cancel(by: NodeId): void {
    this.#declare(by, cancel)
  }

  complete(by: NodeId): void {
    this.#declare(by, complete)
  }

  /** Takes a change as far as complete. Only the new replicas have sessions, with each other. */
  change(by: NodeId, replicas: NodeIds, options: PlanOptions = {}): void {
    const cluster = this.#cluster
    this.announce(by, replicas, options)
    this.putInForce(by)
    for (let round = 0; round < 2; round++) sessionsOfAllPairs(cluster, cluster.among(replicas))
    this.complete(by)
  }

  /** Asks all nodes for their statements, and settles if that is enough. */
  settle(by: NodeId): void {
    for (const node of this.#cluster.nodes) stateNoLeftovers(this.#cluster, node)
    this.#declare(by, settle)
  }

  /** Tells all reachable nodes what this node knows. */
  gossip(by: NodeId): void {
    this.#cluster.spread(this.#cluster.node(by))
  }

  /** These nodes reach only each other. Without arguments, the cut ends. */
  cutOff(...ids: NodeIds): void {
    this.#cluster.cutOff = ids
  }

  pause(id: NodeId): void {
    this.#cluster.node(id).isUp = false
  }

  resume(id: NodeId): void {
    this.#cluster.node(id).isUp = true
  }

  backUp(id: NodeId): void {
    const node = this.#cluster.node(id)
    node.backup = { ...node.disk }
  }

  /** The node gets its backup, or an empty disk if it has none. */
  replaceDisk(id: NodeId): void {
    replaceDisk(this.#cluster, this.#cluster.node(id))
  }

  die(id: NodeId): void {
    die(this.#cluster, this.#cluster.node(id))
  }

  #declare(by: NodeId, declare: (cluster: Cluster, node: Node) => void): void {
    declare(this.#cluster, this.#cluster.node(by))
    this.gossip(by)
  }
}
