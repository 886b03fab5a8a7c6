import { equalBytes } from '../../../core/bytes.ts'
import { mark } from '../../../core/coverage-marks.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { hashObject } from '../../../storage/versions/version.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { withTimeLimit } from '../time-limit.ts'
import type { QuorumRead, ReadBreadth } from './quorum-read.ts'
import type { Repairer } from './repairer.ts'
import type { ResurrectionFilter } from './resurrection-filter.ts'

/** The read repair of one read: finds the replicas whose answer differs from the merge, and sends them the merge. */
export class StaleReplicas {
  /** Which replicas the read must ask so that this repair finds the stale ones. */
  readonly search: ReadBreadth
  readonly #context: CoordinatorContext
  readonly #key: ObjectKey
  readonly #replicas: QuorumRead
  readonly #resurrections: ResurrectionFilter
  readonly #repairer: Repairer
  #finalRepair: Promise<void> | null = null
  /** The last object that was sent, and its receivers. No replica receives it twice. */
  #sent: { readonly hash: Uint8Array; readonly replicas: readonly string[] } | null = null

  constructor(
    context: CoordinatorContext,
    key: ObjectKey,
    replicas: QuorumRead,
    resurrections: ResurrectionFilter,
    repairer: Repairer
  ) {
    const { mode, probability } = repairer.policy
    if (mode === 'off' || context.random.fraction() >= probability) this.search = 'quorum'
    else this.search = mode === 'sync' ? 'all' : 'all, one lazily'
    this.#context = context
    this.#key = key
    this.#replicas = replicas
    this.#resurrections = resurrections
    this.#repairer = repairer
  }

  /**
   * Repairs while the client waits, for at most the policy's `waitMs`. A slow replica delays the answer only if the others
   * agree and the read has set out to ask all.
   */
  async repairBeforeAnswer(): Promise<void> {
    const { tally } = this.#replicas
    const canRepairNow = tally.isComplete || tally.differing().length > 0
    if (!canRepairNow && this.search === 'quorum') return
    const repair = canRepairNow ? this.#repair() : this.repairAfterAnswer()
    await withTimeLimit(this.#context.tick, this.#repairer.policy.waitMs, repair)
  }

  /** Waits for all outstanding answers, and then repairs. Never rejects. */
  repairAfterAnswer(): Promise<void> {
    this.#finalRepair ??= this.#replicas
      .awaitRest()
      .then(() => this.#repair())
      // Answers that contradict each other cannot be merged, and the client has no use for that error any more.
      .catch(() => {})
    return this.#finalRepair
  }

  async #repair(): Promise<void> {
    const { tally } = this.#replicas
    if (tally.isUnanimous) return
    const merged = tally.merged()
    // A damaged row is repaired even if read repair is off: it cannot answer until it has a copy.
    const stale = this.#repairer.policy.mode === 'off' ? tally.damaged(merged) : tally.stale(merged)
    if (stale.length === 0) return
    const hash = hashObject(merged)
    const served = this.#sent && equalBytes(this.#sent.hash, hash) ? this.#sent.replicas : []
    const targets = stale.filter((replica) => !served.includes(replica))
    if (targets.length === 0) return
    this.#sent = { hash, replicas: stale }
    if (await this.#resurrections.maySpread().catch(() => false))
      return this.#repairer.repair(this.#key, merged, targets)
    mark('read repair holds back a version that may be deleted')
  }
}
