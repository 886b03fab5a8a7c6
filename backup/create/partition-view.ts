import { asBuffer, noBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError, messageOf, notReady } from '../../core/errors.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import type { Ring } from '../../ring/ring.ts'
import { leafOf } from '../../ring/ring-position.ts'
import { LeafSums, leafBytes } from '../../storage/merkle/leaf-sums.ts'
import { type ObjectKey, parseObjectKey } from '../../storage/rows/keys.ts'
import type { Block } from '../format/block.ts'
import type { Job } from '../job.ts'
import type { ClusterSource, LeavesSummed } from './cluster-source.ts'
import { missingNodesOf } from './coverage.ts'

export interface FetchedBlock extends Block {
  /** The leaves from which a damaged row is missing. */
  readonly damaged: readonly number[]
  /** The leaves in which a row has the intent of an atomic write. */
  readonly locked: readonly number[]
}

/** The replicas of one partition in one ring epoch: their trees, and the keys for which they await hints. */
export class PartitionView {
  readonly partition: number
  /** The trees of the replicas that have answered. */
  readonly trees = new Map<string, LeafSums>()
  /** The answers that brought those trees. */
  readonly answers = new Map<string, LeavesSummed>()
  /** Why each of the other replicas has not answered. */
  readonly absences = new Map<string, string>()
  /** The keys for which a replica awaits hints, by leaf. */
  readonly hinted = new Map<number, ObjectKey[]>()
  readonly #source: ClusterSource
  readonly #job: Job
  readonly #ring: Ring
  readonly #unreachableFallbacks: readonly string[]

  private constructor(source: ClusterSource, job: Job, partition: number) {
    this.partition = partition
    this.#source = source
    this.#job = job
    this.#ring = source.ring()
    this.#unreachableFallbacks = source.unreachableFallbacks(partition)
  }

  /** Asks the replicas for their trees. Errors: AnnealError if no replica answers. A later attempt may succeed. */
  static async take(source: ClusterSource, job: Job, partition: number): Promise<PartitionView> {
    const view = new PartitionView(source, job, partition)
    // Hints come first, so a hint that is delivered in between is found on its replica.
    for (const [holder, replica] of source.hintHolders(partition)) {
      await view.#listHints(holder, replica).catch((thrown: unknown) => {
        throw notReady(`${holder} did not list its hints: ${messageOf(thrown)}`)
      })
    }
    const replicas = view.#ring.replicas(partition)
    const ask = (node: string) =>
      view.#sumLeaves(node).catch((thrown) => view.absences.set(node, messageOf(thrown)))
    await Promise.all(replicas.map(ask))
    view.checkEpoch()
    if (view.trees.size > 0) return view
    throw new AnnealError('quorum_unavailable', `no replica answers (${view.explain(replicas)})`)
  }

  /** The nodes that may hold acknowledged writes which these replicas and the hints lack. */
  missingNodes(answered: readonly string[]): string[] {
    return missingNodesOf(this.#ring, {
      partition: this.partition,
      answered,
      unreachableFallbacks: this.#unreachableFallbacks,
      smallestWriteQuorum: this.#source.smallestWriteQuorum()
    })
  }

  /** Says why each of these nodes was not read. */
  explain(nodes: readonly string[]): string {
    const reasonOf = (node: string) =>
      this.absences.get(node) ??
      (this.trees.has(node) ? 'a row is damaged' : 'it is down and may hold hints')
    return nodes
      .toSorted()
      .map((node) => `${node}: ${reasonOf(node)}`)
      .join('; ')
  }

  /** The `r` that asks all these replicas, in every layout that is in force. */
  readQuorum(nodes: readonly string[]): number {
    const counts = this.#ring.inForce.map(
      ({ replicas }) => replicas[this.partition]?.filter((id) => nodes.includes(id)).length ?? 0
    )
    return Math.min(nodes.length, ...counts.filter((count) => count > 0))
  }

  /**
   * Throws if the ring epoch has changed. Answers from two epochs do not form a quorum, and a former replica deletes
   * its rows.
   */
  checkEpoch(): void {
    if (this.#source.ring().epoch === this.#ring.epoch) return
    throw notReady('a membership change is in progress')
  }

  /** Reads the first of these leaves from a replica, at least one. Waits while the replica yields to clients. */
  async fetch(node: string, leaves: readonly number[]): Promise<FetchedBlock> {
    const request = { kind: 'readLeaves', partition: this.partition, leaves } as const
    const response = await this.#source.ask(node, request).catch((thrown: unknown) => {
      if (AnnealError.from(thrown).code === 'overloaded') return 'overloaded' as const
      throw notReady(`${node}: ${messageOf(thrown)}`)
    })
    if (response === 'overloaded') {
      this.#job.reason = `node ${node} yields to client requests`
      await this.#job.sleep(250)
      return this.fetch(node, leaves)
    }
    this.#job.reason = null
    if (response.kind !== 'leavesRead') throw malformed(node)
    const { frame, sums, damaged, locked } = response
    const count = sums.length / leafBytes
    if (!Number.isInteger(count) || count === 0 || count > leaves.length) throw malformed(node)
    await this.#job.pace(frame.length)
    return { leaves: leaves.slice(0, count), sums: asBuffer(sums), frame, damaged, locked }
  }

  async #sumLeaves(node: string): Promise<void> {
    const request = { kind: 'sumLeaves', partition: this.partition, lockMark: '' } as const
    const response = await this.#source.ask(node, request)
    if (response.kind !== 'leavesSummed') throw malformed(node)
    if (response.sums.length !== leavesPerPartition * leafBytes) throw malformed(node)
    this.answers.set(node, response)
    this.trees.set(node, LeafSums.fromBytes(asBuffer(response.sums)))
  }

  async #listHints(holder: string, target: string): Promise<void> {
    const { partition } = this
    let from: Uint8Array = noBytes
    do {
      const response = await this.#source.ask(holder, {
        kind: 'listHints',
        partition,
        target,
        from
      })
      if (response.kind !== 'hintsListed') throw malformed(holder)
      for (const key of response.keys.map(parseObjectKey)) {
        const leaf = leafOf(key.ringPosition, this.#ring.partitions, leavesPerPartition)
        this.hinted.getOrInsertComputed(leaf, () => []).push(key)
      }
      this.#job.signal.throwIfAborted()
      from = response.next
    } while (from.length > 0)
  }
}

function malformed(node: string): DecodeError {
  return new DecodeError(`node ${node} sent a malformed response`)
}
