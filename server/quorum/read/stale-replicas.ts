import { equalBytes } from '../../../core/bytes.ts'
import { mark } from '../../../core/coverage-marks.ts'
import { AnnealError, logIfBug } from '../../../core/errors.ts'
import { withTimeLimit } from '../../../core/waiting.ts'
import type { ReadRepair } from '../../../repair/read-repair.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { hashObject, type Versions } from '../../../storage/versions/version.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { QuorumRead } from './quorum-read.ts'
import type { ResurrectionFilter } from './resurrection-filter.ts'

/** The read repair of one read: finds the replicas whose answer differs from the merge, and sends them the merge. */
export class StaleReplicas {
  /** Whether the read must ask all replicas, so that this repair finds the stale ones. */
  readonly asksAll: boolean
  readonly #context: CoordinatorContext
  readonly #key: ObjectKey
  readonly #read: QuorumRead
  readonly #resurrections: ResurrectionFilter
  readonly #readRepair: ReadRepair
  #finalRepair: Promise<void> | null = null
  /** The last object that was sent, and its receivers. No replica receives it twice. */
  #sent: { readonly hash: Uint8Array; readonly replicas: readonly string[] } | null = null

  constructor(
    context: CoordinatorContext,
    key: ObjectKey,
    read: QuorumRead,
    resurrections: ResurrectionFilter,
    readRepair: ReadRepair
  ) {
    const { mode, probability } = readRepair.policy
    this.asksAll = mode !== 'off' && context.random.fraction() < probability
    this.#context = context
    this.#key = key
    this.#read = read
    this.#resurrections = resurrections
    this.#readRepair = readRepair
  }

  /**
   * Repairs while the client waits, for at most the policy's `waitMs`. A slow replica delays the answer only if the others
   * agree and the read has set out to ask all.
   */
  async repairBeforeAnswer(): Promise<void> {
    const { tally } = this.#read
    const canRepairNow = tally.isComplete || tally.differing().length > 0
    if (!canRepairNow && !this.asksAll) return
    const repair = canRepairNow ? this.#repair() : this.repairAfterAllReplies()
    await withTimeLimit(this.#context.deadlines, this.#readRepair.policy.waitMs, repair)
  }

  /** Waits until the replicas that have answered hold the result of the read. Errors: `quorum_unavailable`. */
  async stabilize(result: Versions): Promise<void> {
    if (this.#read.tally.differing().length === 0) return
    const { waitMs } = this.#readRepair.policy
    if ((await withTimeLimit(this.#context.deadlines, waitMs, this.#spread(result))) === true)
      return
    const message = 'a stale replica did not store the latest version of the key; retry'
    throw new AnnealError('quorum_unavailable', message)
  }

  /** Never rejects. */
  repairAfterAllReplies(): Promise<void> {
    this.#finalRepair ??= this.#read
      .awaitRest()
      .then(() => this.#repair())
      // Answers that contradict each other cannot be merged, and the client has its answer already.
      .catch((thrown) => logIfBug(this.#context.log, thrown))
    return this.#finalRepair
  }

  async #spread(result: Versions): Promise<boolean> {
    const versions = await this.#resurrections.spreadable(result)
    if (versions === null) return false
    const replicas = this.#read.tally.stale(versions)
    this.#sent = { hash: hashObject(versions), replicas }
    return this.#send(versions, replicas)
  }

  async #repair(): Promise<void> {
    const { tally } = this.#read
    if (tally.isUnanimous) return
    const merged = tally.merged()
    // A damaged row is repaired even if read repair is off: it cannot answer until it has a copy.
    const stale =
      this.#readRepair.policy.mode === 'off' ? tally.damaged(merged) : tally.stale(merged)
    if (stale.length === 0) return
    const hash = hashObject(merged)
    const served = this.#sent && equalBytes(this.#sent.hash, hash) ? this.#sent.replicas : []
    const targets = stale.filter((replica) => !served.includes(replica))
    if (targets.length === 0) return
    this.#sent = { hash, replicas: stale }
    const spreadable = await this.#resurrections.spreadable(merged)
    if (spreadable?.length === merged.length) await this.#send(merged, targets)
    else mark('read repair holds back a version that may be deleted')
  }

  #send(versions: Versions, replicas: readonly string[]): Promise<boolean> {
    this.#context.metrics.staleReplicas.inc(replicas.length)
    return this.#readRepair.repair(this.#key, versions, replicas)
  }
}
