import { randomBytes } from 'node:crypto'
import type { Clock, RandomSource, Timers } from '../core/ports.ts'
import { openTarget } from './target/open-target.ts'

/** What a job needs from outside. On a node, the clock has the cluster's time. The simulator passes its own ports. */
export interface BackupPorts {
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly openTarget: typeof openTarget
}

/** The ports of a command that reads a target without a node. Unlike those of a node, these timers keep the process alive. */
export const commandPorts: BackupPorts = {
  clock: { now: Date.now, monotonic: () => performance.now() },
  timers: {
    set: setTimeout,
    clear: (timer) => clearTimeout(timer as NodeJS.Timeout),
    atEndOfTick: setImmediate
  },
  random: { bytes: randomBytes, fraction: Math.random },
  openTarget
}
