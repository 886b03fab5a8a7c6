import type { Timers } from '../../core/ports.ts'
import { loadConfig } from '../../server/config/load-config.ts'
import { RequestMemory } from '../../server/process/request-memory.ts'

const flags = { set: ['limits.maxInFlightBytes=1GiB'] }
const config = loadConfig({ flags, env: {}, readFile: () => '' })

/** The memory of a node that is never short of it. */
export function ampleMemory(timers: Timers): RequestMemory {
  return new RequestMemory(config, { now: () => 0, monotonic: () => 0 }, timers)
}
