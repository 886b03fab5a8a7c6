import type { AnnealError } from '../../core/errors.ts'
import type { Timers } from '../../core/ports.ts'
import type { ClusterKeys } from '../../core/secrets.ts'
import type { PriorityMarks } from '../../repair/schedule/priority-marks.ts'
import { partitionOf } from '../../ring/token.ts'
import { withRowCache } from '../../storage/leveldb/cached-database.ts'
import { SpaceReclaim } from '../../storage/leveldb/space-reclaim.ts'
import type { Database } from '../../storage/rows/database.ts'
import {
  type ObjectKey,
  objectsRange,
  partitionsIn,
  type RowRange,
  valuesOfRange
} from '../../storage/rows/keys.ts'
import { Store } from '../../storage/rows/store.ts'
import { HashTrees } from '../../storage/trees/hash-trees.ts'
import { TreeKeeper } from '../../storage/trees/tree-keeper.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import { ConfigError } from '../config/config-error.ts'
import { replicasSetting } from '../config/replicas-setting.ts'
import type { Config } from '../config/schema.ts'
import { DiskWatch } from '../process/full-disk.ts'
import { keyOf } from '../replica/object-key.ts'
import type { NodeMetrics } from './metrics/node-metrics.ts'
import type { NodePorts } from './node-ports.ts'

export type NodeStorage = Awaited<ReturnType<typeof openNodeStorage>>

export type StoragePorts = Pick<
  NodePorts,
  | 'clock'
  | 'timers'
  | 'random'
  | 'database'
  | 'isSalvaged'
  | 'log'
  | 'config'
  | 'readDisk'
  | 'onFailure'
>

const pendingBytesMax = 32 * 1024 * 1024
const identityRow = 'cluster-identity'

/**
 * Opens the store and its hash trees. What is found damaged is told to `early`.
 *
 * Errors: AnnealError where the data directory belongs to another node or cluster.
 */
export async function openNodeStorage(
  ports: StoragePorts,
  {
    metrics,
    keys,
    early
  }: { readonly metrics: NodeMetrics; readonly keys: ClusterKeys; readonly early: PriorityMarks }
) {
  const { timers, log, config } = ports
  const { partitions } = config.cluster
  let failure: AnnealError | null = null
  const reclaim = new SpaceReclaim(ports.database, ports.clock)
  const disk =
    ports.readDisk &&
    new DiskWatch({
      read: ports.readDisk,
      timers,
      log,
      minFreeBytes: config.limits.minFreeDiskBytes,
      nodeId: config.node.id,
      pendingBytes: () => store.pendingBytes,
      reclaim: (freeBytes) => reclaim.mergeSome(freeBytes)
    })
  const watch: StoreWatch = {
    onWritten: (bytes) => disk?.noteWritten(bytes),
    onDamage: ({ token }) => early.damaged(partitionOf(token, partitions)),
    // Nobody knows which rows were there, and leaves that are to be counted anyway do not miss them.
    onUnreadable: (range) => {
      for (const partition of partitionsIn(range, partitions)) early.damaged(partition)
    },
    onSystemRowDamage: () => {},
    onFailure: (error) => {
      failure = error
      ports.onFailure(error)
    }
  }
  const trees = new HashTrees({ partitions, hasher: keys.tree })
  const database = withRoom(ports.database, disk, reclaim)
  const store: Store = await openStore({ ...ports, database }, { metrics, trees, watch })
  await checkIdentity(store, config)
  if (ports.isSalvaged) {
    for (let partition = 0; partition < partitions; partition++) early.salvaged(partition)
    store.deleteStrayValues(valuesOfRange(objectsRange))
  }
  const keeper = await TreeKeeper.open({
    store,
    trees,

    clock: ports.clock,
    timers,
    log,
    events: { onLeafMismatch: (partition) => early.damaged(partition) }
  })
  /** Why the node refuses writes of this kind; null if it accepts them. */
  const writesRefused = (kind: WriteKind) => failure ?? disk?.refusal(kind) ?? null
  return {
    metrics,
    keys,
    early,
    disk,
    store,
    trees,
    keeper,
    pendingBytesMax,
    fail: watch.onFailure,
    failure: () => failure,
    writesRefused,
    accepts: (kind: WriteKind) => writesRefused(kind) === null,
    fullDisk: () => disk?.full ?? null,
    onSystemRowDamage: (callback: StoreWatch['onSystemRowDamage']) => {
      watch.onSystemRowDamage = callback
    },
    async abandon() {
      await keeper.close().catch(() => {})
      await store.close().catch(() => {})
    }
  }
}

/** While the disk is full to the last bytes, what is to be written waits. */
function withRoom(database: Database, disk: DiskWatch | null, reclaim: SpaceReclaim): Database {
  return {
    ...database,
    batch: (operations, options) => {
      reclaim.note(operations)
      const room = disk?.room ?? null
      return room === null
        ? database.batch(operations, options)
        : room.then(() => database.batch(operations, options))
    }
  }
}

interface StoreWatch {
  readonly onWritten: (bytes: number) => void
  readonly onDamage: (key: ObjectKey) => void
  readonly onUnreadable: (range: RowRange) => void
  /** Set once somebody is there who knows what the row was. */
  onSystemRowDamage: (row: Buffer, reason: string) => void
  readonly onFailure: (error: AnnealError) => void
}

/** Ends a turn once what it has for the peers has left: they work on that while this node writes. */
function behindSending(timers: Timers): Timers {
  return {
    set: (callback, delayMs) => timers.set(callback, delayMs),
    clear: (timer) => timers.clear(timer),
    atEndOfTick: (callback) => timers.atEndOfTick(() => timers.atEndOfTick(callback))
  }
}

async function openStore(
  ports: StoragePorts,
  {
    metrics,
    trees,
    watch
  }: { readonly metrics: NodeMetrics; readonly trees: HashTrees; readonly watch: StoreWatch }
): Promise<Store> {
  const { timers, random, log, config } = ports
  const { rowCacheBytes } = config.storage

  const database = withRowCache(ports.database, rowCacheBytes)
  return Store.open({
    database,
    timers: behindSending(timers),
    random,
    log,
    durability: config.durability,
    pendingBytesMax,
    trees,
    keyOf,
    events: {
      onBatch: ({ operations, bytes }) => {
        metrics.batches.inc()
        metrics.batchOperations.inc(operations)
        metrics.batchBytes.inc(bytes)
        watch.onWritten(bytes)
      },
      onDamage: (key, reason) => {
        metrics.damagedRows.inc()
        watch.onDamage(key)
        log.error(
          { bucket: String(key.bucket), key: String(key.key), reason },
          'a stored row is damaged; it is taken from the other replicas'
        )
      },
      onUnreadable: (range) => {
        metrics.unreadableSlices.inc()
        watch.onUnreadable(range)
      },
      onSystemRowDamage: (row, reason) => {
        metrics.damagedRows.inc()
        watch.onSystemRowDamage(row, reason)
      },
      onIncarnation: () => metrics.incarnations.inc(),
      onFailure: watch.onFailure
    }
  })
}

/**
 * A data directory belongs to one node of one cluster, and neither its partitions nor the number of replicas ever change.
 *
 * Errors: ConfigError.
 */
async function checkIdentity(store: Store, config: Config): Promise<void> {
  const own = {
    id: config.node.id,
    cluster: config.cluster.name,
    partitions: config.cluster.partitions,
    replicas: replicasSetting(config.replication)
  }
  const found = store.readMeta(identityRow)
  const recorded = found === null ? {} : Object(JSON.parse(found.toString()))
  const settings = {
    id: 'node.id',
    cluster: 'cluster.name',
    partitions: 'cluster.partitions',
    replicas: 'replication'
  }
  const problems = Object.entries(own).flatMap(([field, value]) => {
    const before: unknown = recorded[field]
    if (before === value || before === undefined) return []
    const setting = String(Reflect.get(settings, field))
    const message = `was ${JSON.stringify(before)} when the data was written and is now ${JSON.stringify(value)}; go back to what it was, or give this node a directory of its own`
    return [{ setting, source: `data directory ${config.node.data}`, message }]
  })
  if (problems.length > 0) {
    await store.close()
    throw new ConfigError(problems)
  }
  const isRecorded = Object.keys(own).every((field) => recorded[field] !== undefined)
  if (!isRecorded) await store.writeMeta(identityRow, Buffer.from(JSON.stringify(own)))
}
