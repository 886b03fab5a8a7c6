import { changeScripts } from './change-scripts.ts'
import type { Log } from './cluster.ts'
import { handoverScripts } from './handover-scripts.ts'
import { kinds, life, type Outcome } from './life.ts'
import type { Rule, Rules } from './rules.ts'
import { play, type Script } from './script.ts'

/**
 * For each rule, a script or a seed that goes wrong without it. A change to the random draws gives a
 * seed a different life. `node lives.ts without RULE` then finds a new one.
 */
export const evidence: Readonly<Record<Rule, Script | number>> = {
  ...changeScripts,
  ...handoverScripts,
  quorumInEveryLayout: 22,
  writesTravelMerged: 1,
  deadAreNotAsked: 2,
  peerCheck: 23
}

export function replay(scriptOrSeed: Script | number, rules: Rules, log?: Log): Outcome {
  if (typeof scriptOrSeed === 'number') return life(scriptOrSeed, kinds.all, rules, log)
  return play(scriptOrSeed, rules, log)
}
