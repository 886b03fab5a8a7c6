import type { Mutant } from './mutant.ts'

const atRest = 'test/repair/schedule/at-rest.slow.test.ts'
const chain = 'test/oracle/region-lives.slow.test.ts'

/** Mutants of the rules for a cluster at rest, and for repair between regions. */
export const restMutants: readonly Mutant[] = [
  {
    name: 'no-alert',
    rule: 'A node that notices a change wakes the heartbeats of all others.',
    test: atRest,
    edits: [
      {
        file: 'server/peers/peers.ts',
        find: "if (alert) this.#heartbeats.wake('all')",
        replace: 'if (alert) void 0'
      }
    ]
  },
  {
    name: 'no-full-round',
    rule: 'Unchanged partitions are compared in the full round.',
    test: atRest,
    edits: [
      {
        file: 'repair/schedule/round-planner.ts',
        find: 'Math.abs(clock.now() - lastEqualMs) >= fullRoundMs',
        replace: 'lastEqualMs < 0'
      }
    ]
  },
  {
    name: 'all-pairs-across',
    rule: 'Only gateways compare a partition between two regions.',
    test: atRest,
    edits: [
      {
        file: 'repair/schedule/round-planner.ts',
        find: 'if (regionOf(peer) === regionOf(selfId)) return true',
        replace: 'if (peer !== selfId) return true'
      }
    ]
  },
  {
    name: 'statement-after-crash',
    rule: 'A node that may have lost rows states nothing in a chain of proofs.',
    test: chain,
    edits: [
      {
        file: 'repair/tombstones/watermarks.ts',
        find: ' || !isConfirmed(partition)) return null',
        replace: ') return null'
      }
    ]
  },
  {
    name: 'stated-floor-forgotten',
    rule: 'A node keeps the floor that it has stated.',
    test: chain,
    edits: [
      {
        file: 'repair/tombstones/watermarks.ts',
        find: "if (floor !== stated) this.#vectors.set('stated', partition, floor)",
        replace: ''
      }
    ]
  },
  {
    name: 'region-complete-alone',
    rule: 'A region is complete only when each of its replicas has stated so.',
    test: chain,
    edits: [
      {
        file: 'repair/tombstones/region-chain.ts',
        find: 'floors.reduce(meetWatermarks, leastOf(gathered))',
        replace: 'leastOf(gathered)'
      }
    ]
  }
]
