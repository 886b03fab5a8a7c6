import { AnnealError } from '../../core/errors.ts'
import type { Timers } from '../../core/ports.ts'
import type { PriorityMarks } from '../../repair/schedule/priority-marks.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import { BucketCounts } from '../../storage/counts/bucket-counts.ts'
import { stackDatabase } from '../../storage/leveldb/database-stack.ts'
import { SpaceCounters } from '../../storage/leveldb/space-counters.ts'
import { WriteThrottle } from '../../storage/leveldb/write-throttle.ts'
import { IndexCheck } from '../../storage/merkle/index-check.ts'
import { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import { TreeKeeper } from '../../storage/merkle/tree-keeper.ts'
import { areFilesDamaged } from '../../storage/rows/damage.ts'
import { readsInFlightMaxOf } from '../../storage/rows/disk-reads.ts'
import {
  countsRange,
  indexPrefix,
  objectsRange,
  partitionsIn,
  valuesOfRange
} from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { ReadRounds } from '../../storage/rows/read-rounds.ts'
import { Store } from '../../storage/rows/store.ts'
import type { StoreEvents } from '../../storage/rows/store-options.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import { memoryBudget } from '../config/memory-budget.ts'
import { processCount } from '../config/processes.ts'
import { DiskWatch } from '../process/disk-watch.ts'
import { checkFixedSettings } from './fixed-settings.ts'
import type { NodeMetrics } from './metrics/node-metrics.ts'
import type { NodePorts } from './node-ports.ts'

export type NodeStorage = Awaited<ReturnType<typeof openNodeStorage>>

type StoragePorts = Pick<
  NodePorts,
  | 'config'
  | 'keys'
  | 'clock'
  | 'timers'
  | 'random'
  | 'log'
  | 'database'
  | 'isSalvaged'
  | 'readDisk'
  | 'environment'
  | 'onFailure'
>
type DamageListener = (row: Buffer, reason: string) => void

interface Observers {
  readonly metrics: NodeMetrics
  readonly marks: PriorityMarks
}

/** Opens the store and its Merkle trees. Throws `ConfigError` for another node's directory. */
export async function openNodeStorage(ports: StoragePorts, observers: Observers) {
  const { config } = ports
  const budget = memoryBudget(config.storage)
  const { rowCacheBytes, stagedBytes: pendingBytesMax } = budget
  const trees = new MerkleTrees({
    partitions: config.cluster.partitions,
    hasher: ports.keys.tree,
    filterBytes: budget.keyFilterBytes
  })
  const space = new SpaceCounters()
  const memoryBytesMax = budget.writeBufferBytes + budget.flushOverlapBytes + budget.blockCacheBytes
  const throttle = new WriteThrottle({ ...ports, disk: ports.database, memoryBytesMax })
  let opened: Store | null = null
  const disk = watchDisk(ports, () => opened?.pendingBytes ?? 0)
  const counts = new BucketCounts(trees)
  const { events, ...health } = watchStore(ports, observers, disk, space, counts)
  const readRounds = new ReadRounds(ports.timers)
  const store = await Store.open({
    ...ports,
    database: stackDatabase(ports.database, {
      rowCacheBytes,
      space,
      throttle,
      room: () => disk.room
    }),
    timers: afterSending(ports.timers, readRounds),
    readRounds,
    durability: config.durability,
    pendingBytesMax,
    readsInFlightMax: readsInFlightMaxOf(ports.environment['UV_THREADPOOL_SIZE']),
    trees,
    keyOf: ({ bucket, key }) => keyOf(bucket, key),
    events
  })
  opened = store
  const { keeper, indexCheck } = await loadOrClose(ports, store, counts, trees, observers)
  health.onSystemRowDamage(([kind]) => {
    if (kind === indexPrefix) indexCheck.noteDamagedEntry()
    else if (kind === countsRange.from[0]) counts.doubtAll()
  })
  return {
    ...observers,
    ...health,
    disk,
    space,
    throttle,
    store,
    trees,
    keeper,
    counts,
    indexCheck,
    timersAfterReads: readRounds.timersAfterReads,
    pendingBytesMax,
    /** Closes the storage after a failed start, without hiding the original error. */
    async abandon() {
      await keeper.close().catch(() => {})
      await store.close().catch(() => {})
    }
  }
}

/**
 * Loads the counts and the trees, and closes the store if that fails. Loading starts writes in the background. If the
 * caller closed the database under them, their failure would look like a broken disk and end the process.
 *
 * After a salvage, every partition is marked for repair first.
 */
async function loadOrClose(
  ports: StoragePorts,
  store: Store,
  counts: BucketCounts,
  trees: MerkleTrees,
  { marks }: Observers
) {
  try {
    await checkFixedSettings(store, ports.config)
    await counts.load(store)
    if (ports.isSalvaged) {
      for (let partition = 0; partition < trees.partitions; partition++) marks.salvaged(partition)
      store.deleteStrayValues(valuesOfRange(objectsRange))
    }
    // The check must exist before the trees are loaded, because it learns from them that rows may be lost.
    const ready = (partition: number): Promise<void> => keeper.ready(partition)
    const indexCheck = new IndexCheck({ store, trees, log: ports.log, ready })
    const keeper = await TreeKeeper.open({
      ...ports,
      store,
      trees,
      checkTables: tableCheck(ports),
      events: { onLeafMismatch: (partition) => marks.damaged(partition) }
    })
    return { keeper, indexCheck }
  } catch (thrown) {
    await store.close().catch(() => {})
    throw thrown
  }
}

/** A damaged table ends this run of the node, which then salvages its database. */
function tableCheck({ database: { levels }, onFailure }: StoragePorts) {
  if (levels === null) return undefined
  return (passes: number) =>
    levels.checkTables(passes).catch((thrown: unknown) => {
      const error = AnnealError.from(thrown)
      if (areFilesDamaged(error)) onFailure(error)
      throw error
    })
}

/** Watches the free space of the data directory. */
function watchDisk(ports: StoragePorts, pendingBytes: () => number) {
  const { readDisk, config, database } = ports
  return new DiskWatch({
    ...ports,
    read: readDisk,
    minFreeBytes: config.limits.minFreeDiskBytes,
    workingBytes: (database.levels?.workingBytes ?? 0) * processCount(config),
    nodeId: config.node.id,
    pendingBytes
  })
}

/** Turns the store's events into metrics and priority marks, and tracks whether it can write. */
function watchStore(
  ports: StoragePorts,
  { metrics, marks }: Observers,
  disk: DiskWatch,
  space: SpaceCounters,
  counts: BucketCounts
) {
  const { partitions } = ports.config.cluster
  const damageListeners: DamageListener[] = []
  let failure: AnnealError | null = null
  const events: StoreEvents = {
    onBatch({ operations, bytes }) {
      metrics.batches.inc()
      metrics.batchOperations.inc(operations)
      metrics.batchBytes.inc(bytes)
      disk.noteWritten(bytes)
    },
    onReplace(key, before, after) {
      space.noteRow(key, before, after)
      counts.noteRow(key, before, after)
    },
    onBatchEnd: () => counts.closeBatch(),
    onDamage({ ringPosition, bucket, key }, reason) {
      metrics.damagedRows.inc()
      marks.damaged(partitionOf(ringPosition, partitions))
      ports.log.error(
        { bucket: String(bucket), key: String(key), reason },
        'a stored row is damaged; fetching it from the other replicas'
      )
    },
    onUnreadable(range) {
      metrics.unreadableSlices.inc()
      // The lost keys are unknown, and a leaf that is being rebuilt shows no mismatch.
      for (const partition of partitionsIn(range, partitions)) marks.damaged(partition)
    },
    onSystemRowDamage(row, reason) {
      metrics.damagedRows.inc()
      for (const listener of damageListeners) listener(row, reason)
    },
    onIncarnation: () => metrics.incarnations.inc(),
    onFailure(error) {
      failure = error
      ports.onFailure(error)
    }
  }
  const writesRefused = (kind: WriteKind) => failure ?? disk.refusal(kind)
  return {
    events,
    /** Stops the node. If the database files are damaged, it then salvages them. */
    fail: events.onFailure,
    failure: () => failure,
    /** Why the node refuses writes of this kind; null if it accepts them. */
    writesRefused,
    accepts: (kind: WriteKind) => writesRefused(kind) === null,
    fullDisk: () => disk.full,
    onSystemRowDamage: (listener: DamageListener) => damageListeners.push(listener)
  }
}

/** Delays a batch until the tick's peer messages are sent, so that replicas write in parallel. */
function afterSending(timers: Timers, { timersAfterReads }: ReadRounds): Timers {
  return {
    ...timersAfterReads,
    atEndOfTick: (callback) => timersAfterReads.atEndOfTick(() => timers.atEndOfTick(callback))
  }
}
