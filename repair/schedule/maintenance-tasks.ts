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
  readonly pollMs: number
  /** Sets the sleep after a complete pass, which keeps a small database from being reread endlessly. */
  readonly intervalMs: number
  readonly scrubRowsPerSecond: number
}

const collectedRowsPerSecond = 1000
/** After a pass, the scrub sleeps one interval for this many rows, and at most until the next full round. */
const scrubbedRowsPerInterval = 500
/** The time between two slices of a pass. Unlike a poll, it does not grow while the node is idle. */
const sliceMs = 400

/** The periodic work on a node's own rows: tree checkpoints, the scrub, tombstone collection. */
export function maintenanceTasks(parts: MaintenanceParts) {
  const { keeper, collection, governor, acceptsWrites, pollMs } = parts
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
    async collectTombstones() {
      if (isPaused()) return pollMs
      return (await collection.collectSome(collectedRowsPerSecond * seconds)) ? sleepMs : sliceMs
    }
  }
  return { tasks, scrubbed }
}
