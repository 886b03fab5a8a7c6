import { maintenanceTasks } from '../../repair/schedule/maintenance-tasks.ts'
import { PeriodicScrub } from '../../repair/schedule/periodic-scrub.ts'
import { DroppedRows } from '../../repair/tombstones/dropped-rows.ts'
import { TombstoneCollector } from '../../repair/tombstones/tombstone-collector.ts'
import { mayHaveHints } from '../quorum/read/hint-holders.ts'
import type { NodeCore } from './open-core.ts'
import type { RepairParts } from './repair-parts.ts'

/** Assembles the periodic work on the node's own rows: the scrub, and the collection of tombstones and dropped rows. */
export function openMaintenance(core: NodeCore, { replica, governor, requests }: RepairParts) {
  const { config } = core
  const timeoutMs = config.http.defaultTimeoutMs
  const fromAll = { r: 'all', sloppy: false, atLeast: null, timeoutMs } as const
  const droppedRows = new DroppedRows({ ...core, quarantine: replica.quarantine })
  const sources = { ...core, watermarks: replica.watermarks }
  const tombstoneCollector = new TombstoneCollector({
    ...sources,
    treeOf: (partition) => core.trees.of(partition),
    graceMs: config.tombstones.graceMs,
    endDocument: requests.endDocument,
    mayHaveHints: (partition) => mayHaveHints(sources, partition, 'lww'),
    onCollect: ({ bucket }, partition, version) =>
      replica.collected.note(bucket, version, replica.watermarks.vector(partition))
  })
  const acceptsWrites = () => core.accepts('value')
  const scrub = new PeriodicScrub({
    ...core,
    periodMs: config.repair.scrubPeriodMs,
    get intervalMs() {
      return config.repair.intervalMs
    },
    governor,
    acceptsWrites
  })
  const tasks = maintenanceTasks({
    ...core,
    scrub,
    governor,
    tombstoneCollector,
    droppedRows,
    acceptsWrites,
    readFromAll: (key) => requests.reads.read(key, fromAll)
  })
  return { tombstoneCollector, droppedRows, scrub, tasks }
}
