import { mark } from '../../core/coverage-marks.ts'
import { AnnealError } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import type { HintPeriod } from '../../storage/hints/hint-places.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { SystemRowChange } from '../../storage/rows/system-rows.ts'
import { encodeObject } from '../../storage/versions/object-codec.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { beforeIngest, type CreateVersion, type StagedWrite } from './local-replica.ts'

interface LocalHintsOptions {
  readonly store: Store
  readonly selfId: string
  readonly hints: HintStore
  readonly log: Log
  readonly partitionOf: (key: ObjectKey) => number
  /** The target missed a write and got no hint, so the partition needs anti-entropy soon. */
  readonly onRangeMissed: (partition: number, target: string, versions: Versions) => void
  /** Resolves once every node that is up knows which hints this node holds. */
  readonly announce: () => Promise<void>
}

/** Stores hints on this node, as a fallback or as the coordinator of a write. */
export class LocalHints {
  readonly #options: LocalHintsOptions
  readonly #announcements = new WeakMap<HintPeriod, Promise<void>>()

  constructor(options: LocalHintsOptions) {
    this.#options = options
  }

  /**
   * Stores a hint as a fallback. Resolves once it is durable and announced. `check` runs just before the hint is
   * staged, and throws to refuse it.
   *
   * Errors: `overloaded` at the target's size limit; the store's failure; those of `check`.
   */
  store(target: string, key: ObjectKey, versions: Versions, check: () => void): Promise<void> {
    const { store, hints } = this.#options
    beforeIngest(store, versions)
    const stored = hints.beforePut(target, key, versions, () => {
      check()
      const put = hints.put(target, key, versions)
      if (put.kind !== 'stored') throw this.#limitReached([target])
      return { announced: this.#announce([target], key, put.durable) }
    })
    return stored.then(({ announced }) => announced)
  }

  /** Stores a hint as the coordinator, in the background. It does not count for the quorum, so it is best effort. */
  keep(target: string, key: ObjectKey, versions: Versions): void {
    const { hints, onRangeMissed, partitionOf } = this.#options
    const put = () => hints.put(target, key, versions).kind === 'stored'
    hints
      .beforePut(target, key, versions, () => this.#orMarkMissed(target, key, versions, put))
      .catch(() => onRangeMissed(partitionOf(key), target, versions))
  }

  /** As `keep`, but returns the changes, for the batch that writes the row. The targets' hints must be loaded. */
  changes(targets: readonly string[], key: ObjectKey, versions: Versions): SystemRowChange[] {
    const { hints } = this.#options
    return targets.flatMap(
      (target) =>
        this.#orMarkMissed(target, key, versions, () => hints.change(target, key, versions)) ?? []
    )
  }

  /**
   * Coordinates a write as a fallback: creates a version and merges it into the hints for the key.
   * The version gets a new actor, because this node forgets the key when its hints are delivered.
   * The key's hints for all targets must be loaded.
   *
   * Errors: `stale`, `too_many_siblings`; `overloaded` if all targets are at their size limit.
   */
  applyWrite(key: ObjectKey, create: CreateVersion, targets: readonly string[]): StagedWrite {
    const { store, hints } = this.#options
    store.checkRoom()
    const held = { versions: hints.heldFor(key), localActor: null }
    const result = create(held)
    const changes = this.changes(targets, key, result.versions)
    if (changes.length === 0) throw this.#limitReached(targets)
    const durable = this.#announce(targets, key, store.changeSystemRows(changes))
    return { result, object: encodeObject(result.versions, 'whole'), durable }
  }

  /**
   * Once a target is back, reads ask this node only if they know of its hints. So all nodes must
   * know before the write is acknowledged. This delays only the first hint in a partition.
   */
  async #announce(targets: readonly string[], key: ObjectKey, durable: Promise<void>) {
    const { hints, announce, partitionOf } = this.#options
    const announcements = targets.map((target) => {
      const period = hints.places.periodOf(target, partitionOf(key))
      if (period === null) return null
      mark('a hint is announced before it counts')
      return this.#announcements.getOrInsertComputed(period, announce)
    })
    await durable
    await Promise.all(announcements)
  }

  /** Returns null if the hint was not stored. The write must not fail for that, so anti-entropy brings it to the target instead. */
  #orMarkMissed<T>(target: string, key: ObjectKey, versions: Versions, store: () => T): T | null {
    const { log, onRangeMissed, partitionOf } = this.#options
    try {
      const stored = store()
      if (stored) return stored
    } catch (error) {
      log.debug({ target, error }, 'could not store a hint')
    }
    onRangeMissed(partitionOf(key), target, versions)
    return null
  }

  #limitReached(targets: readonly string[]): AnnealError {
    const message = `node ${this.#options.selfId} cannot store more hints for ${targets.join(', ')}: bring the replicas back, or raise hints.maxBytesPerTarget`
    return new AnnealError('overloaded', message)
  }
}
