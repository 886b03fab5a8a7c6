import { Governor } from '../../repair/pacing/governor.ts'
import type { NodeCore } from './open-core.ts'
import type { Replica } from './open-replica.ts'

/** Connects the governor of the repair budget to the node's load, and to limits that a reload may change. */
export function openGovernor(core: NodeCore, replica: Replica): Governor {
  const { repair } = core.config
  return new Governor({
    ...core,
    get bytesPerSecondMax() {
      return repair.maxBytesPerSecond
    },
    get bytesPerSecondMaxAcrossRegions() {
      return repair.maxBytesPerSecondAcrossRegions
    },
    get latencyTargetMs() {
      return repair.latencyTargetMs
    },
    pendingBytesTarget: core.pendingBytesMax / 2,
    sample: () => ({
      eventLoopDelayMs: core.eventLoopDelayMs(),
      pendingBytes: core.store.pendingBytes,
      isUrgent: replica.needsRepair() || core.peers.isAnyBehind || core.isChanging()
    })
  })
}
