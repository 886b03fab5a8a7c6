import { leavesPerPartition, sliceRowsMax } from '../../core/limits.ts'
import { idlePollMs, pollMsMin } from '../../core/poll-timers.ts'
import type { Clock } from '../../core/ports.ts'
import type { BucketCounts } from '../../storage/counts/bucket-counts.ts'
import type { IndexCheck } from '../../storage/merkle/index-check.ts'
import type { TreeKeeper } from '../../storage/merkle/tree-keeper.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { Generations } from '../../storage/rows/stored-bucket.ts'
import type { Governor } from '../pacing/governor.ts'
import type { DroppedRows } from '../tombstones/dropped-rows.ts'
import type { TombstoneCollector } from '../tombstones/tombstone-collector.ts'
import type { BackgroundTask } from './background-tasks.ts'
import type { PeriodicScrub } from './periodic-scrub.ts'

interface MaintenanceParts {
  readonly store: Store
  readonly generations: Generations
  readonly keeper: TreeKeeper
  /** Drops the entries of the key log that no replica needs any more. */
  readonly trimKeyLog: () => Promise<void>
  readonly counts: BucketCounts
  readonly indexCheck: IndexCheck
  readonly keysIn: (partition: number) => number
  readonly tombstoneCollector: TombstoneCollector
  readonly droppedRows: DroppedRows
  readonly scrub: PeriodicScrub
  readonly governor: Governor
  /** False while the disk is nearly full. Checkpoints and checks then wait, and leave the space to other writes. */
  readonly acceptsWrites: () => boolean
  /** Reads a key from all its replicas, with read repair. */
  readonly readFromAll: (key: ObjectKey) => Promise<unknown>
  readonly clock: Clock
  readonly pollMs: number
}

/** The periodic work on a node's own rows: tree checkpoints, the scrub, and the collection of tombstones and dropped rows. */
export function maintenanceTasks(parts: MaintenanceParts): Record<string, BackgroundTask> {
  const { keeper, governor, acceptsWrites, pollMs } = parts
  const collectTombstones = collectionTask(parts)
  return {
    async checkpoint() {
      await parts.trimKeyLog()
      if (acceptsWrites()) await keeper.checkpointDue()
      return pollMs
    },
    async healDamage() {
      if (governor.pace.state !== 'paused') await healDamage(parts)
      return pollMs
    },
    scrub: parts.scrub.run,
    checkIndexAndCounts: indexAndCountsTask(parts),
    async collect() {
      const delayMs = await collectTombstones()
      if (!parts.droppedRows.isDue) return delayMs
      await deleteDroppedRows(parts, delayMs)
      return 0
    }
  }
}

const healedKeysMax = 16

/**
 * Reads the next few damaged keys from all replicas, so that read repair replaces their rows.
 * Anti-entropy heals a row only if another replica holds the key. After a collected delete none
 * does, and the row would stay unreadable for ever. A damaged row of any other generation than the
 * current one is deleted instead. No replica would read it, and a flipped bit may have made the generation up.
 */
async function healDamage(parts: MaintenanceParts): Promise<void> {
  const { store, generations, droppedRows, readFromAll } = parts
  const heal = (key: ObjectKey) =>
    generations.isDropped(key.bucket) || generations.isUnknown(key.bucket)
      ? droppedRows.deleteRow(key)
      : readFromAll(key)
  // The reads fail while this replica is damaged, but they still repair it.
  await Promise.allSettled(store.nextDamagedKeys(healedKeysMax).map(heal))
}

/**
 * Deletes dropped rows within the governor's budget. It takes at least one step, and goes on for up to `forMs`. On a
 * nearly full disk the steps have their full size, because the node needs the space urgently.
 */
async function deleteDroppedRows(parts: MaintenanceParts, forMs: number): Promise<void> {
  const { droppedRows, governor, acceptsWrites, clock } = parts
  const { budget } = governor
  const endMs = clock.monotonic() + Math.min(forMs, droppingMsMax)
  do {
    const sinceMs = clock.monotonic()
    const fraction = acceptsWrites() ? budget.rateFraction : 1
    await droppedRows.deleteSome(Math.max(collectedAtOnceMin, Math.ceil(sliceRowsMax * fraction)))
    budget.routine.worked(sinceMs)
    await budget.routine.sleep()
  } while (droppedRows.isDue && clock.monotonic() < endMs)
}

/** The sleep after each slice of a routine check. The check then reads four rows in a millisecond. */
const routineStepMs = sliceRowsMax / 4
const rowsPerRecountStep = 4 * sliceRowsMax

/**
 * Checks the key index and the counts of the buckets after each pass of the scrub. If either is in doubt, it is corrected
 * at once, as fast as the governor's budget allows.
 */
function indexAndCountsTask(parts: MaintenanceParts): BackgroundTask {
  const { counts, indexCheck, scrub, governor, acceptsWrites, clock, pollMs } = parts
  let checkedRounds = 0
  let isUrgent = false
  let steps: AsyncGenerator<void> | null = null
  return async () => {
    isUrgent ||= indexCheck.reviewDoubts() || counts.doubted.size > 0
    const isRoutine = checkedRounds < scrub.counters.rounds
    const isDue = steps !== null || isUrgent || isRoutine
    if (!isDue || governor.pace.state === 'paused' || !acceptsWrites()) return pollMs
    if (steps === null) {
      checkedRounds = scrub.counters.rounds
      steps = checkIndexAndCounts(parts, isRoutine ? 'everything' : 'doubts')
    }
    const sinceMs = clock.monotonic()
    // A generator that has thrown reports that it is done at the next call.
    if ((await steps.next()).done) {
      steps = null
      isUrgent = false
      return pollMs
    }
    if (!isUrgent) return routineStepMs
    governor.budget.routine.worked(sinceMs)
    await governor.budget.routine.sleep()
    return 0
  }
}

/** Checks the key index, and recounts the partitions whose counts are in doubt. It yields after each slice of rows. */
async function* checkIndexAndCounts(
  {
    keeper,
    counts,
    indexCheck,
    keysIn
  }: Pick<MaintenanceParts, 'keeper' | 'counts' | 'indexCheck' | 'keysIn'>,
  scope: 'everything' | 'doubts'
): AsyncGenerator<void> {
  if (scope === 'everything' || indexCheck.reviewDoubts()) yield* indexCheck.pass()
  if (scope === 'everything') await counts.check()
  for (const partition of [...counts.doubted]) {
    // One more row is assumed, so that an empty partition needs no division by zero.
    const rows = keysIn(partition) + 1
    const leavesPerStep = Math.ceil((leavesPerPartition * rowsPerRecountStep) / rows)
    // A tree that is being rebuilt recounts its partition too, which ends the doubt.
    await keeper.ready(partition)
    for (let first = 0; first < leavesPerPartition; first += leavesPerStep) {
      if (!counts.doubted.has(partition)) break
      const end = Math.min(first + leavesPerStep, leavesPerPartition)
      await keeper.reread({ partition, first, end })
      yield
    }
  }
}

/**
 * The visits that collection makes for each new index entry. A key with a ttl needs three: when it expires, when its
 * grace period ends, and after its proof. The fourth visit shrinks the backlog.
 */
const visitsPerEntry = 4
/** The fewest entries in one step. Collection slows down to this while repair is paused, but never stops. */
const collectedAtOnceMin = 16
/** The longest run of deleting dropped rows. It is short, because a stopping node waits for the running task. */
const droppingMsMax = 200

/**
 * Collects tombstones within the governor's budget. If writes add index entries faster than that, collection keeps up
 * with them and ignores the budget. Otherwise dead rows would fill the disk.
 */
function collectionTask({
  tombstoneCollector,
  governor,
  clock,
  pollMs
}: MaintenanceParts): BackgroundTask {
  const { budget } = governor
  /** The count of added entries before the previous step. Null if that step finished its round or failed. */
  let addedBefore: number | null = null
  return async () => {
    const { added } = tombstoneCollector.counters
    const owed = addedBefore === null ? 0 : visitsPerEntry * (added - addedBefore)
    const allowed = Math.max(collectedAtOnceMin, Math.ceil(sliceRowsMax * budget.rateFraction))
    const sinceMs = clock.monotonic()
    addedBefore = null
    if (await tombstoneCollector.collectSome(Math.max(allowed, owed))) {
      // An idle node holds its polls back, and a deleted value must not stay in a receipt for that long.
      return tombstoneCollector.hasReceiptsDueWithin(idlePollMs) ? pollMsMin / 2 : pollMs
    }
    addedBefore = added
    if (owed > allowed) return 0
    budget.routine.worked(sinceMs)
    await budget.routine.sleep()
    return 0
  }
}
