import { sliceRowsMax } from '../../core/limits.ts'
import type { Clock } from '../../core/ports.ts'
import type { TreeKeeper } from '../../storage/trees/tree-keeper.ts'
import type { Governor } from '../pacing/governor.ts'
import type { Collection } from '../tombstones/collection.ts'
import type { BackgroundTask } from './background-tasks.ts'
import { fullRoundIntervals } from './round-planner.ts'

interface MaintenanceParts {
  readonly keeper: TreeKeeper
  readonly collection: Collection
  readonly governor: Governor
  /** Checkpoints can wait, so they leave a nearly full disk to other writes. */
  readonly acceptsWrites: () => boolean
  readonly healDamage: () => Promise<void>
  readonly clock: Clock
  readonly pollMs: number
  /** Sets the sleep after a complete pass, which keeps a small database from being reread endlessly. */
  readonly intervalMs: number
  readonly scrubRowsPerSecond: number
}

/** After a pass, the scrub sleeps one interval for this many rows, and at most until the next full round. */
const scrubbedRowsPerInterval = 500
/** The time between two slices of a pass. Unlike a poll, it does not grow while the node is idle. */
const sliceMs = 400

/** The periodic work on a node's own rows: tree checkpoints, the scrub, tombstone collection. */
export function maintenanceTasks(parts: MaintenanceParts) {
  const { keeper, governor, acceptsWrites, pollMs } = parts
  const scrubbed = { rows: 0, leaves: 0, rounds: 0 }
  let rowsBeforePass = 0
  const seconds = sliceMs / 1000
  const sleepMs = Math.max(pollMs, parts.intervalMs)
  const isPaused = () => governor.pace.state === 'paused'

  const tasks: Record<string, BackgroundTask> = {
    async checkpoint() {
      if (acceptsWrites()) await keeper.checkpointDue()
      return pollMs
    },
    async healDamage() {
      if (!isPaused()) await parts.healDamage()
      return pollMs
    },
    async scrub() {
      const rowsMax = Math.ceil(parts.scrubRowsPerSecond * governor.budget.rateFraction * seconds)
      if (rowsMax === 0) return pollMs
      const { rows, differing, finishedRound } = await keeper.scrubSome(rowsMax)
      scrubbed.rows += rows
      scrubbed.leaves += differing
      if (!finishedRound) return sliceMs
      scrubbed.rounds++
      const intervals = (scrubbed.rows - rowsBeforePass) / scrubbedRowsPerInterval
      rowsBeforePass = scrubbed.rows
      return Math.max(sleepMs, Math.min(intervals, fullRoundIntervals) * parts.intervalMs)
    },
    collectTombstones: collectionTask(parts)
  }
  return { tasks, scrubbed }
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
