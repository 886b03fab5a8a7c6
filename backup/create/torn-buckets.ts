import { equalBytes } from '../../core/bytes.ts'
import { hash128 } from '../../core/hash.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { forEachAtOnce } from '../../core/waiting.ts'
import { leafBytes } from '../../storage/merkle/leaf-sums.ts'
import { isConsistentLeaf } from '../../storage/rows/object-key.ts'
import type { Summary } from '../format/manifest.ts'
import type { ClusterSource, LeavesSummed } from './cluster-source.ts'
import { missingNodesOf } from './coverage.ts'

/** What the replicas of a partition answered before the backup read any of its rows. */
interface FirstAnswers {
  readonly epoch: string
  /** The digests of their consistent leaves. */
  readonly digests: readonly Uint8Array[]
  readonly lockMarks: ReadonlyMap<string, string>
}

const partitionsAtOnce = 6

/**
 * Finds the buckets of which a backup may hold a part of an atomic write.
 *
 * A backup resolves the intents that it meets. So it lacks a key of a transaction only if a majority stored that key's
 * lock after the backup had begun to read the partition. After the copy, each replica says in which buckets it has stored
 * locks since. A replica that cannot say so, as after a restart, still counts if its consistent leaves are unchanged. If
 * the remaining replicas are a majority, every consistent bucket may be torn.
 */
export class TornBuckets {
  readonly #source: ClusterSource
  readonly #first = new Map<number, FirstAnswers>()
  readonly #buckets = new Set<string>()

  constructor(source: ClusterSource) {
    this.#source = source
  }

  /** Records the first answers of a partition's replicas, and ignores later ones. */
  begin(partition: number, answers: ReadonlyMap<string, LeavesSummed>): void {
    if (this.#first.has(partition)) return
    this.#first.set(partition, {
      epoch: this.#source.ring().epoch,
      digests: [...answers.values()].map((answer) => this.#digestOf(partition, answer)),
      lockMarks: new Map([...answers].map(([node, { lockMark }]) => [node, lockMark]))
    })
  }

  /** Adds a bucket with an intent that could not be resolved. */
  add(bucket: string): void {
    this.#buckets.add(bucket)
  }

  /** Asks the replicas again, and returns those of the buckets that may be torn. Call it after the copy. */
  async among(buckets: Summary['buckets'], signal: AbortSignal): Promise<string[]> {
    const consistent = buckets.filter(({ properties }) => properties.type === 'consistent')
    if (consistent.length === 0) return []
    let isKnown = true
    await forEachAtOnce(this.#first.entries(), partitionsAtOnce, async ([partition, first]) => {
      signal.throwIfAborted()
      if (isKnown && !(await this.#learnLocks(partition, first))) isKnown = false
    })
    return consistent.map(({ name }) => name).filter((name) => !isKnown || this.#buckets.has(name))
  }

  /** Adds the buckets that the replicas name. Returns false if a majority may have stored other locks. */
  async #learnLocks(partition: number, first: FirstAnswers): Promise<boolean> {
    const ring = this.#source.ring()
    const answered: string[] = []
    const ask = async (node: string) => {
      // After a membership change, a lock may have gone to replicas that are no longer asked.
      const lockMark = (ring.epoch === first.epoch && first.lockMarks.get(node)) || ''
      const request = { kind: 'sumLeaves', partition, lockMark } as const
      const answer = await this.#source.ask(node, request).catch(() => null)
      if (answer?.kind !== 'leavesSummed') return
      for (const bucket of answer.lockedBuckets) this.#buckets.add(bucket)
      const digest = this.#digestOf(partition, answer)
      if (answer.knowsLocks || first.digests.some((one) => equalBytes(one, digest)))
        answered.push(node)
    }
    await Promise.all(ring.replicas(partition).map(ask))
    const majorities = { unreachableFallbacks: [], smallestWriteQuorum: Infinity }
    const missing = missingNodesOf(ring, { partition, answered, ...majorities })
    return answered.length > 0 && missing.length === 0
  }

  #digestOf(partition: number, { sums }: LeavesSummed): Uint8Array {
    const { partitions } = this.#source.ring()
    const consistent = Buffer.from(sums)
    for (let at = 0; at + leafBytes <= consistent.length; at += leafBytes) {
      const leaf = partition * leavesPerPartition + at / leafBytes
      if (!isConsistentLeaf(leaf, partitions)) consistent.fill(0, at, at + leafBytes)
    }
    return hash128(consistent)
  }
}
