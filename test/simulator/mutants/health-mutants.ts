import type { Mutant } from './mutant.ts'

const health = 'server/health/health.ts'
const diagnosis = 'server/health/self-diagnosis.ts'
const limits = 'repair/anti-entropy/session-limits.ts'
const router = 'server/paxos/command-router.ts'

/** Each mutant keeps all data safe, but lets a sick node harm the clients or the repair of the others, or blames the wrong node. */
export const healthMutants: readonly Mutant[] = [
  {
    name: 'slow-proposer-kept',
    rule: 'A command goes to the healthiest replica.',
    caughtBy: ['script'],
    script: 'one of three nodes has a slow link',
    edits: [{ file: router, find: "if (state === 'healthy') return id", replace: 'return id' }]
  },
  {
    name: 'slow-replica-awaited',
    rule: 'Rule 2: a round does not wait for a slow replica.',
    caughtBy: ['script'],
    script: 'one of three nodes has a slow link',
    edits: [
      {
        file: 'server/paxos/gather-votes.ts',
        find: 'health.isWithinReach(id) &&',
        replace: 'peers.isUp(id) &&'
      }
    ]
  },
  {
    name: 'starting-replica-awaited',
    rule: 'Rule 2: a round waits only briefly for a replica that is not ready yet.',
    caughtBy: ['script'],
    script: 'a replica that is starting delays no command, and is awaited again once it is ready',
    edits: [
      {
        file: 'server/paxos/gather-votes.ts',
        find: 'const startingMs = 30',
        replace: 'const startingMs = 1000'
      }
    ]
  },
  {
    name: 'ready-replica-passed-over',
    rule: 'Rule 2: a replica is no longer starting once it is ready.',
    caughtBy: ['script'],
    script: 'a replica that is starting delays no command, and is awaited again once it is ready',
    edits: [{ file: health, find: 'phase.isReady()', replace: 'false' }]
  },
  {
    name: 'restarted-node-chosen-at-once',
    rule: 'A node that has just restarted is not chosen as a proposer.',
    caughtBy: ['script'],
    script: 'a node that has restarted gets its partitions back ten seconds after it votes',
    edits: [{ file: health, find: 'phase.isRestart', replace: 'false' }]
  },
  {
    name: 'lost-command-not-repeated',
    rule: 'A command goes on to the next proposer when the first has died.',
    caughtBy: ['script'],
    script: 'a forwarded write takes effect once although its proposer crashes',
    edits: [{ file: router, find: '!isRepeatable(first.command)', replace: '!change.isReadOnly' }]
  },
  {
    name: 'silent-proposer-awaited',
    rule: 'A command goes on to the next proposer when the first is silent.',
    caughtBy: ['script'],
    script: 'one of three nodes is frozen',
    edits: [{ file: router, find: 'if (!mayMoveOn) return answer', replace: 'return answer' }]
  },
  {
    name: 'silence-unnoticed',
    rule: 'A peer that keeps a client waiting is found silent long before it is down.',
    caughtBy: ['script'],
    script: 'the command of a frozen proposer is repeated within a second',
    edits: [{ file: health, find: 'this.#silent.add(id)', replace: 'void 0' }]
  },
  {
    name: 'hang-unnoticed',
    rule: 'An unfinished sync counts with its age.',
    caughtBy: ['script'],
    script: 'one of three nodes has a hung disk',
    edits: [{ file: 'server/health/durations.ts', find: 'openMs >= stuckMs', replace: 'false' }]
  },
  {
    name: 'pauses-unnoticed',
    rule: 'A node that keeps pausing is slow between its pauses too.',
    caughtBy: ['script'],
    script: 'one of three nodes keeps pausing',
    edits: [{ file: diagnosis, find: 'return secondLongestMs', replace: 'return 0' }]
  },
  {
    name: 'slow-is-absolute',
    rule: 'If all nodes are slow, none is.',
    caughtBy: ['script'],
    script: 'if all disks and links are slow, no node is',
    edits: [{ file: diagnosis, find: 'slowFactor * othersMs', replace: '0' }]
  },
  {
    name: 'slow-is-only-relative',
    rule: 'A disk that takes seconds is slow even if all do.',
    caughtBy: ['script'],
    script: 'the status is true if all disks hang',
    edits: [
      {
        file: diagnosis,
        find: 'Math.min(slowFactor * othersMs, ceilingMs)',
        replace: 'slowFactor * othersMs'
      }
    ]
  },
  {
    name: 'quick-operation-erases-evidence',
    rule: 'A quick round trip does not erase the evidence of the slow ones.',
    caughtBy: ['script'],
    script: 'one of three nodes has a disk that often stalls',
    edits: [
      {
        file: 'server/health/durations.ts',
        find: 'this.#slow.slice(1 - evidenceMax), this.#last]',
        replace: 'this.#slow.slice(1 - evidenceMax), this.#last]; else this.#slow = []'
      }
    ]
  },
  {
    name: 'needed-node-fails-probe',
    rule: 'A slow node passes the probe if too few others are faster.',
    caughtBy: ['script'],
    script: 'some node passes the probe while the disks stall in turn',
    edits: [{ file: 'server/node/node-api.ts', find: 'ok: isNeeded', replace: 'ok: false' }]
  },
  {
    name: 'idle-disk-not-probed',
    rule: 'A node that is asked for its status probes an idle disk.',
    caughtBy: ['script'],
    script:
      'the status of an idle cluster finds disks that hang, and forgets them when they recover',
    edits: [{ file: health, find: '>= idleDiskMs', replace: '< 0' }]
  },
  {
    name: 'hung-disk-counts-for-writes',
    rule: 'A disk that hangs counts for no write quorum in the status.',
    caughtBy: ['script'],
    script: 'the status is true if two disks hang',
    edits: [
      {
        file: 'server/status/assess/availability.ts',
        find: ' && !full.includes(id) && !hung.includes(id)',
        replace: ' && !full.includes(id)'
      }
    ]
  },
  {
    name: 'cut-link-costs-no-spare',
    rule: 'A link that is cut uses up a spare replica.',
    caughtBy: ['script'],
    script: 'the status is true if one link is cut',
    edits: [
      { file: 'server/status/assess/tolerance.ts', find: 'Math.max(0, ...missed)', replace: '0' }
    ]
  },
  {
    name: 'proposer-counts-hung-disk',
    rule: 'A replica proposes only if it reaches a majority whose disks do not hang.',
    caughtBy: ['script'],
    script: 'a replica whose majority needs a hung disk does not propose',
    edits: [
      {
        file: 'server/paxos/proposer.ts',
        find: 'health.isOperational',
        replace: "(id) => health.stateOf(id) !== 'down'"
      }
    ]
  },
  {
    name: 'slow-disk-not-probed',
    rule: 'A slow node is not forgiven only because it gets no work.',
    caughtBy: ['script'],
    script:
      'a slow node stays passed over while it is idle, and is forgiven ten seconds after its cure',
    edits: [{ file: health, find: "symptom === 'sync'", replace: 'false' }]
  },
  {
    name: 'restart-awaits-hung-disk',
    rule: 'Rule 11: a replica that restarts does not wait for one that is out of reach.',
    caughtBy: ['script'],
    script: 'a replica that restarts does not wait for a slow disk',
    edits: [
      {
        file: 'server/paxos/catch-up/ballot-goals.ts',
        find: '&& view.isWithinReach(id)',
        replace: ''
      }
    ]
  },
  {
    name: 'hung-node-counts-as-up',
    rule: 'Repair and membership changes treat a node whose disk hangs as down.',
    caughtBy: ['script'],
    script: 'a node whose disk hangs is replaced like a dead one',
    edits: [{ file: health, find: '&& !this.hangs(id)', replace: '' }]
  },
  {
    name: 'hung-session-kept',
    rule: 'A session that stands still ends within seconds if the disk of either node hangs.',
    caughtBy: ['script'],
    script: 'a session ends on both sides if a disk hangs, even if no other session waits',
    edits: [{ file: limits, find: '![selfId, peer].every(health.isOperational)', replace: 'false' }]
  },
  {
    name: 'slow-session-keeps-locks',
    rule: 'A session with a slow peer gives way to one between healthy nodes.',
    caughtBy: ['script'],
    script: 'a slow initiator lets the healthy nodes go first, and still gets all rows',
    edits: [{ file: limits, find: 'return hasHadTurn &&', replace: 'return false &&' }]
  }
]
