import type { Governor } from '../../repair/pacing/governor.ts'
import type { Requests } from '../data/open-requests.ts'
import type { History } from '../status/history/history.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { Replica } from './open-replica.ts'

/** The parts of a node that its background work builds on, apart from the core. */
export interface RepairParts {
  readonly replica: Replica
  readonly governor: Governor
  readonly handoff: HintedHandoff
  readonly requests: Requests
  readonly history: History
}
