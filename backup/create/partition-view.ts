import { asBuffer, noBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError, messageOf } from '../../core/errors.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import type { Ring } from '../../ring/ring.ts'
import { leafOf } from '../../ring/token.ts'
import { type ObjectKey, parseObjectKey } from '../../storage/rows/keys.ts'
import { LeafSums, leafBytes } from '../../storage/trees/leaf-sums.ts'
import type { Block } from '../format/block.ts'
import type { Job } from '../job.ts'
import type { ClusterSource } from './cluster-source.ts'

export interface FetchedBlock extends Block {
  /** The leaves from which a damaged row is missing. */
  readonly damaged: readonly number[]
}

/** The replicas of one partition in one ring epoch: their trees, and the keys for which they await hints. */
export class PartitionView {
  readonly partition: number
  /** The trees of the replicas that have answered. */
  readonly trees = new Map<string, LeafSums>()
  /** By leaf. */
  readonly hinted = new Map<number, ObjectKey[]>()
  readonly #source: ClusterSource
  readonly #job: Job
  readonly #ring: Ring

  private constructor(source: ClusterSource, job: Job, partition: number) {
    this.partition = partition
    this.#source = source
    this.#job = job
    this.#ring = source.ring()
  }

  /** Errors: AnnealError if too few replicas answer. A later attempt may succeed. */
  static async take(source: ClusterSource, job: Job, partition: number): Promise<PartitionView> {
    const view = new PartitionView(source, job, partition)
    // Hints come first, so a hint that is delivered in between is found on its replica.
    for (const [holder, replica] of source.hintHolders(partition)) {
      await view.#listHints(holder, replica).catch((thrown: unknown) => {
        throw new AnnealError('not_ready', `${holder} did not list its hints: ${messageOf(thrown)}`)
      })
    }
    const absences: string[] = []
    const replicas = view.#ring.replicas(partition)
    const ask = (node: string) =>
      view.#sumLeaves(node).catch((thrown) => absences.push(`${node}: ${messageOf(thrown)}`))
    await Promise.all(replicas.map(ask))
    view.checkEpoch()
    if (view.readQuorum([...view.trees.keys()]) === null) {
      const message = `${view.trees.size} of ${replicas.length} replicas answer (${absences.sort().join('; ')})`
      throw new AnnealError('quorum_unavailable', message)
    }
    for (const node of replicas.filter((id) => !view.trees.has(id))) {
      job.note(`replica ${node} did not always answer; writes that only it holds may be missing`)
    }
    return view
  }

  /**
   * The `r` that asks all these replicas. Null if they are too few to overlap every majority, in every layout that is
   * in force.
   */
  readQuorum(nodes: readonly string[]): number | null {
    const all = this.#ring.replicas(this.partition)
    let r = nodes.length
    for (const layout of this.#ring.inForce) {
      const replicas = (layout.replicas[this.partition] ?? []).filter((id) => all.includes(id))
      const answered = replicas.filter((id) => nodes.includes(id)).length
      if (answered < replicas.length / 2) return null
      if (answered > 0) r = Math.min(r, answered)
    }
    return r > 0 ? r : null
  }

  /** Answers of two epochs make no quorum, and a former replica deletes its rows. */
  checkEpoch(): void {
    if (this.#source.ring().epoch === this.#ring.epoch) return
    throw new AnnealError('not_ready', 'the members are changing')
  }

  /** Reads the first of these leaves from a replica, at least one. Waits while the replica yields to clients. */
  async fetch(node: string, leaves: readonly number[]): Promise<FetchedBlock> {
    const request = { kind: 'readLeaves', partition: this.partition, leaves } as const
    const response = await this.#source.ask(node, request).catch((thrown: unknown) => {
      if (AnnealError.from(thrown).code === 'overloaded') return null
      throw new AnnealError('not_ready', `${node}: ${messageOf(thrown)}`)
    })
    this.#job.reason = response === null ? `node ${node} yields to client requests` : null
    if (response === null) return this.#job.sleep(250).then(() => this.fetch(node, leaves))
    if (response.kind !== 'leavesRead') throw malformed(node)
    const { frame, sums, damaged } = response
    const count = sums.length / leafBytes
    if (!Number.isInteger(count) || count === 0 || count > leaves.length) throw malformed(node)
    await this.#job.pace(frame.length)
    return { leaves: leaves.slice(0, count), sums: asBuffer(sums), frame, damaged }
  }

  async #sumLeaves(node: string): Promise<void> {
    const response = await this.#source.ask(node, { kind: 'sumLeaves', partition: this.partition })
    if (response.kind !== 'leavesSummed') throw malformed(node)
    if (response.sums.length !== leavesPerPartition * leafBytes) throw malformed(node)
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
        const leaf = leafOf(key.token, this.#ring.partitions, leavesPerPartition)
        this.hinted.set(leaf, [...(this.hinted.get(leaf) ?? []), key])
      }
      this.#job.signal.throwIfAborted()
      from = response.next
    } while (from.length > 0)
  }
}

function malformed(node: string): DecodeError {
  return new DecodeError(`node ${node} sent a malformed response`)
}
