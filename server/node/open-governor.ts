import { Governor } from '../../repair/pacing/governor.ts'
import type { NodeCore } from './open-core.ts'
import type { Replica } from './open-replica.ts'

/** Connects the governor of the repair budget to the node's load. */
export function openGovernor(core: NodeCore, replica: Replica): Governor {
  const { repair } = core.config
  return new Governor({
    ...core,
    bytesPerSecondMax: repair.maxBytesPerSecond,
    bytesPerSecondMaxAcrossRegions: repair.maxBytesPerSecondAcrossRegions,
    latencyTargetMs: repair.latencyTargetMs,
    pendingBytesTarget: core.pendingBytesMax / 2,
    sample: () => ({
      eventLoopDelayMs: core.eventLoopDelayMs(),
      pendingBytes: core.store.pendingBytes,
      isUrgent: replica.needsRepair() || core.peers.isAnyBehind || core.isChanging()
    })
  })
}
