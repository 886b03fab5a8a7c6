import { healDamage } from '../../repair/damage-healing.ts'
import { maintenanceTasks } from '../../repair/schedule/maintenance-tasks.ts'
import { PeriodicScrub } from '../../repair/schedule/periodic-scrub.ts'
import { DroppedRows } from '../../repair/tombstones/dropped-rows.ts'
import { TombstoneCollector } from '../../repair/tombstones/tombstone-collector.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { mayHaveHints } from '../quorum/read/hint-holders.ts'
import type { NodeCore } from './open-core.ts'
import type { RepairParts } from './repair-parts.ts'

/** Assembles the periodic work on the node's own rows: the scrub, and the collection of tombstones and dropped rows. */
export function openMaintenance(core: NodeCore, { replica, governor, requests }: RepairParts) {
  const { config } = core
  const timeoutMs = config.http.defaultTimeoutMs
  const fromAll = { r: 'all', sloppy: false, atLeast: null, timeoutMs } as const
  const { store, clock } = core
  const { generations } = core.cluster
  const droppedRows = new DroppedRows({
    store,
    quarantine: replica.quarantine,
    generations,
    indexCheck: core.indexCheck,
    clock
  })
  const readFromAll = (key: ObjectKey) => requests.reads.read(key, fromAll)
  const tombstoneCollector = new TombstoneCollector({
    partitions: core.partitions,
    isReplica: core.isReplica,
    store: core.store,
    watermarks: replica.watermarks,
    agreedMs: () => core.clock.agreedMs(),
    graceMs: config.tombstones.graceMs,
    endDocument: requests.endDocument,
    mayHaveHints: (partition) => mayHaveHints(core, partition),
    onCollect: ({ bucket }, partition, version) =>
      replica.collected.note(bucket, version, replica.watermarks.vector(partition))
  })
  const acceptsWrites = () => core.accepts('value')
  const scrub = new PeriodicScrub({
    store: core.store,
    trees: core.trees,
    keeper: core.keeper,
    clock: core.clock,
    pollMs: core.pollMs,
    periodMs: config.repair.scrubPeriodMs,
    intervalMs: config.repair.intervalMs,
    governor,
    acceptsWrites
  })
  const tasks = maintenanceTasks({
    pollMs: core.pollMs,
    clock: core.clock,
    keeper: core.keeper,
    counts: core.counts,
    indexCheck: core.indexCheck,
    keysIn: (partition) => core.trees.keysIn(partition),
    scrub,
    governor,
    tombstoneCollector,
    droppedRows,
    acceptsWrites,
    healDamage: () => healDamage({ store, generations, droppedRows, readFromAll })
  })
  return { tombstoneCollector, droppedRows, scrub, tasks }
}
