import { clockScenario } from './clock.faults.ts'
import { brokenConsistentScenario, consistentScenario } from './consistent/consistent.faults.ts'
import { damageScenario } from './damage.faults.ts'
import { fullDiskScenario } from './full-disk.faults.ts'
import { killScenario } from './kill.faults.ts'
import { networkScenario } from './network.faults.ts'
import { pauseScenario } from './pause.faults.ts'
import { powerScenario } from './power.faults.ts'
import { removalScenario } from './removal.faults.ts'
import { rotScenario } from './rot.faults.ts'
import type { Scenario } from './scenario.ts'

/** Every scenario, in the order in which they run. */
export const scenarios: readonly Scenario[] = [
  killScenario,
  pauseScenario,
  damageScenario,
  removalScenario,
  fullDiskScenario,
  networkScenario,
  powerScenario,
  clockScenario,
  rotScenario,
  consistentScenario,
  brokenConsistentScenario
]
