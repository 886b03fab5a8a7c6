import { sliceRowsMax } from '../../core/limits.ts'
import type { Clock } from '../../core/ports.ts'
import type { TreeKeeper } from '../../storage/trees/tree-keeper.ts'
import type { Governor } from '../pacing/governor.ts'
import type { Collection } from '../tombstones/expire-and-collect.ts'
import type { BackgroundTask } from './background-tasks.ts'
import type { Scrub } from './periodic-scrub.ts'

interface MaintenanceParts {
  readonly keeper: TreeKeeper
  readonly collection: Collection
  readonly scrub: Scrub
  readonly governor: Governor
  /** Checkpoints can wait, so they leave a nearly full disk to other writes. */
  readonly acceptsWrites: () => boolean
  readonly healDamage: () => Promise<void>
  readonly clock: Clock
  readonly pollMs: number
}

/** The periodic work on a node's own rows: tree checkpoints, the scrub, tombstone collection. */
export function maintenanceTasks(parts: MaintenanceParts): Record<string, BackgroundTask> {
  const { keeper, governor, acceptsWrites, pollMs } = parts
  return {
    async checkpoint() {
      if (acceptsWrites()) await keeper.checkpointDue()
      return pollMs
    },
    async healDamage() {
      if (governor.pace.state !== 'paused') await parts.healDamage()
      return pollMs
    },
    scrub: parts.scrub.run,
    collectTombstones: collectionTask(parts)
  }
}

/** A key with a ttl is visited when it expires, when its grace period ends, and after its proof. One more catches up. */
const visitsPerEntry = 4
/** Collection slows down while repair is paused, but never stops. */
const collectedAtOnceMin = 16

/**
 * Collects within the governor's budget, and beyond it as fast as writes add index entries. That part is a cost of the
 * writes: if it yielded to them, dead rows would fill the disk.
 */
function collectionTask({ collection, governor, clock, pollMs }: MaintenanceParts): BackgroundTask {
  const { budget } = governor
  let addedBefore: number | null = null
  return async () => {
    const { added } = collection.counters
    const owed = visitsPerEntry * (added - (addedBefore ?? added))
    const allowed = Math.max(collectedAtOnceMin, Math.ceil(sliceRowsMax * budget.rateFraction))
    const sinceMs = clock.monotonic()
    addedBefore = null
    if (await collection.collectSome(Math.max(allowed, owed))) return pollMs
    addedBefore = added
    if (owed > allowed) return 0
    budget.worked(sinceMs)
    await budget.sleep()
    return 0
  }
}
