import { AnnealError } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import type { HintPeriod } from '../../storage/hints/hint-places.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { SystemRowChange } from '../../storage/rows/system-rows.ts'
import {
  type Coordinated,
  type CoordinateRules,
  coordinate,
  type Write
} from '../../storage/versions/apply-write.ts'
import type { Versions } from '../../storage/versions/version.ts'

export interface LocalHintsOptions {
  readonly selfId: string
  readonly store: Store
  readonly hints: HintStore
  readonly log: Log
  readonly partitionOf: (key: ObjectKey) => number
  /** Before the first write: the cluster has taken data from now on. */
  readonly beforeWrite: () => void
  /** Nobody keeps what the target missed: it needs an exchange of the partition soon. */
  readonly onRangeMissed: (partition: number, target: string) => void
  /** Resolves once every node that is up knows for which targets this node keeps hints. */
  readonly announce: () => Promise<void>
}

/** What this node does for replicas that cannot be reached: keeps writes for them, answers and coordinates for them. */
export class LocalHints {
  readonly #options: LocalHintsOptions
  /** Of the hints of a period: resolves once all nodes know of them. */
  readonly #announced = new WeakMap<HintPeriod, Promise<void>>()

  constructor(options: LocalHintsOptions) {
    this.#options = options
  }

  /**
   * Keeps for a target what a coordinator asks this node to. Resolves once it is durable, and other nodes know to ask for it.
   *
   * Errors: throws `overloaded` where the room for the target is used up, and what the store has failed with.
   */
  store(target: string, key: ObjectKey, versions: Versions): Promise<void> {
    const { hints, store, selfId, beforeWrite } = this.#options
    beforeWrite()
    if (store.dotGenerator.hasForgotten(versions)) {
      store.renewIncarnation('a peer holds a dot of this node that it does not remember')
    }
    const put = hints.put(target, key, versions)
    if (put.kind === 'stored') return this.#findable([target], key, put.durable)
    throw new AnnealError(
      'overloaded',
      `node ${selfId} keeps as much for node ${target} as it may (hints.maxBytesPerTarget)`
    )
  }

  /**
   * A hint that counts for a write has to be found by reads. Once its target is back, reads ask the target, and this node too
   * if they know that it keeps hints for the target. So they know before the write is confirmed. This costs time only for the
   * first hint in a partition.
   */
  async #findable(
    targets: readonly string[],
    key: ObjectKey,
    durable: Promise<void>
  ): Promise<void> {
    const { hints, announce, partitionOf } = this.#options
    const heard = targets.map((target) => {
      const period = hints.places.periodOf(target, partitionOf(key))
      if (period === null) return null
      const known = this.#announced.get(period) ?? announce()
      this.#announced.set(period, known)
      return known
    })
    await durable
    await Promise.all(heard)
  }

  /** Keeps for a target what this node has coordinated itself. What cannot be kept is repaired by an exchange. */
  keep(target: string, key: ObjectKey, versions: Versions): void {
    const { hints, log, onRangeMissed, partitionOf } = this.#options
    try {
      if (hints.put(target, key, versions).kind === 'overflow') {
        onRangeMissed(partitionOf(key), target)
      }
    } catch (error) {
      log.debug({ target, error }, 'a write that a replica missed is not kept for it')
      onRangeMissed(partitionOf(key), target)
    }
  }

  /** As `keep`, for the batch that the row itself goes into. */
  changes(targets: readonly string[], key: ObjectKey, versions: Versions): SystemRowChange[] {
    const { onRangeMissed, partitionOf } = this.#options
    const changes: SystemRowChange[] = []
    for (const target of targets) {
      const change = this.#change(target, key, versions)
      if (change === null) onRangeMissed(partitionOf(key), target)
      else changes.push(change)
    }
    return changes
  }

  // The write that it goes with has been minted already, and is not to fail for want of a hint.
  #change(target: string, key: ObjectKey, versions: Versions): SystemRowChange | null {
    const { hints, log } = this.#options
    try {
      return hints.change(target, key, versions)
    } catch (error) {
      log.debug({ target, error }, 'a write that a replica missed is not kept for it')
      return null
    }
  }

  /**
   * Coordinates a write in place of the targets, which cannot be reached: mints a version and merges it into what waits
   * here under the key. This node forgets what it held once the hints are delivered, so that it begins a new epoch unless
   * what waits here still knows of the last write that it coordinated.
   *
   * Errors: as `coordinate`; `overloaded` where nothing more is kept for any of the targets, and nothing has changed.
   */
  coordinate(
    key: ObjectKey,
    write: Write,
    rules: CoordinateRules,
    targets: readonly string[]
  ): { readonly result: Coordinated; readonly durable: Promise<void> } {
    const { store, hints, selfId, beforeWrite } = this.#options
    beforeWrite()
    store.checkRoom()
    const versions = hints.heldFor(key)
    const held = { versions, localActor: null }
    const result = coordinate(key, held, write, store.dotGenerator, rules)
    const changes = this.changes(targets, key, result.versions)
    if (changes.length === 0) {
      throw new AnnealError(
        'overloaded',
        `no replica of this key can be reached, and node ${selfId} keeps as much for ${targets.join(', ')} as it may (hints.maxBytesPerTarget)`
      )
    }
    return { result, durable: this.#findable(targets, key, store.changeSystemRows(changes)) }
  }
}
