import { oneWrongClock } from '../situations.ts'
import type { Mutant } from './mutant.ts'

const file = 'server/cluster/cluster-clock.ts'

export const clockMutants: readonly Mutant[] = [
  {
    name: 'time-by-one-clock',
    rule: "Expiry, leases and timestamps follow the cluster's time.",
    caughtBy: ['read', 'listing', 'linearizable', 'expiry', 'late'],
    situation: oneWrongClock,
    edits: [{ file, find: '? wallMs : heldMs', replace: '? wallMs : wallMs' }]
  },
  {
    name: 'step-by-old-readings',
    rule: 'Only new readings can confirm a step of the time.',
    caughtBy: ['script'],
    script: 'a clock that is wrong after another has been corrected moves nothing',
    edits: [{ file, find: 'this.#doubt() else', replace: 'this.#agree(offsetMs)\nelse' }]
  },
  {
    name: 'round-by-own-time',
    rule: 'Rule 5: a proposer expires no value on its own word.',
    caughtBy: ['script'],
    script: 'a proposer whose time is ahead frees no lease',
    edits: [{ file: 'server/paxos/round.ts', find: '[ownMs, ...knownMs]', replace: '[ownMs]' }]
  },
  {
    name: 'leap-unnoticed',
    rule: 'After a gap in its time, a node asks its peers before it expires anything.',
    caughtBy: ['script'],
    script: 'a node whose clocks leap together expires no value',
    edits: [{ file, find: 'this.#options.readEveryMs + stepMs', replace: 'Infinity' }]
  },
  {
    name: 'restart-forgets-the-time',
    rule: 'A restarted process continues the time of the one before.',
    caughtBy: ['script'],
    script: 'two clocks that disagree keep the time, also through restarts',
    edits: [{ file, find: 'this.#options.saveOffset(offsetMs)', replace: '' }]
  },
  {
    name: 'guess-counts-as-agreed',
    rule: "A node that does not know the cluster's time neither proposes nor collects.",
    caughtBy: ['script'],
    script: 'two rebooted nodes whose clocks disagree wait for the third',
    edits: [{ file, find: '? nowMs : 0', replace: '? nowMs : nowMs' }]
  }
]
