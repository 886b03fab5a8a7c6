import { WatermarkAges } from '../../repair/tombstones/watermark-ages.ts'
import { LocalReplica } from '../replica/local-replica.ts'
import type { NodeCore } from './open-core.ts'
import { openIngest } from './open-ingest.ts'

export type Replica = Awaited<ReturnType<typeof openReplica>>

/** Opens the local replica with the watermarks and ingest rules that guard it. */
export async function openReplica(core: NodeCore) {
  const { peers } = core
  const watermarkAges = new WatermarkAges(core.clock)
  const opened = await openIngest({
    ...core,
    isReachable: (id) => peers.isUp(id) || peers.awaited.includes(id),
    graceMs: core.config.tombstones.graceMs,
    checkRows: (key) => core.keeper.check(key),
    onLevel: (partition) => core.trees.confirm(partition),
    onWatermarks: (partitions) => watermarkAges.rose(partitions)
  })
  core.cluster.onChange(() => opened.watermarks.ringChanged())
  return { ...opened, watermarkAges, local: new LocalReplica({ ...core, ingest: opened.ingest }) }
}
