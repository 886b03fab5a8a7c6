import type { ForegroundLatency } from '../../repair/pacing/foreground-latency.ts'
import { Pacer } from '../../repair/pacing/pacer.ts'
import type { NodePorts } from './node.ts'
import type { NodeStorage } from './open-storage.ts'

/** Repair on this node at the pace that its users and its disk leave. */
export function createNodePacer(
  { clock, timers, log, config, eventLoopDelayMs }: NodePorts,
  { store, pendingBytesMax }: NodeStorage,
  foreground: ForegroundLatency,
  isUrgent: () => boolean
): Pacer {
  return new Pacer({
    clock,
    timers,
    bytesPerSecondMax: config.repair.maxBytesPerSecond,
    bytesPerSecondMaxAcrossRegions: config.repair.maxBytesPerSecondAcrossRegions,
    latencyTargetMs: config.repair.latencyTargetMs,
    pendingBytesTarget: pendingBytesMax / 2,
    observe: () => ({
      nowMs: clock.now(),
      foregroundP99Ms: foreground.percentileMs(0.99),
      eventLoopDelayMs: eventLoopDelayMs(),
      pendingBytes: store.pendingBytes,
      isUrgent: isUrgent()
    }),
    onChange: (pace) => log.info({ ...pace }, `repair is ${pace.state}`)
  })
}
