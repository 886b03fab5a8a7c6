import type { Clock, Log, RandomSource, Timers } from '../../core/ports.ts'
import type { Config } from '../config/schema.ts'

/** The identity, the settings and the ports of a node. It gives access to none of the node's state. */
export interface NodeEnvironment {
  readonly nodeId: string
  /** The version of Anneal that the node runs. */
  readonly release: string
  readonly config: Config
  /** The cluster's clock. */
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly log: Log
}
