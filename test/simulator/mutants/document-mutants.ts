import type { Mutant } from './mutant.ts'

const applyPatches = 'storage/documents/apply-patches.ts'

/** Mutants of the rules in docs/internals/documents.md. */
export const documentMutants: readonly Mutant[] = [
  {
    name: 'states-expire-alone',
    rule: 'The states of a document share one expiry.',
    caughtBy: ['script'],
    script: 'a document that loses its TTL keeps a concurrent patch',
    edits: [
      {
        file: 'storage/versions/lifetime.ts',
        find: 'shared.set(one, winner)',
        replace: 'shared.set(one, one)'
      }
    ]
  },
  {
    name: 'two-replicas-end-a-document',
    rule: 'The expiry of a document is final only after a read from all replicas.',
    caughtBy: ['script'],
    script: 'replicas that have missed an extension destroy nothing',
    edits: [
      {
        file: applyPatches,
        find: 'expiredStates(versions, finalMs)',
        replace: 'expiredStates(versions, nowMs)'
      }
    ]
  },
  {
    name: 'unconfirmed-row-is-joined',
    rule: 'A coordinator writes only a delta unless another replica has confirmed its row.',
    caughtBy: ['script'],
    script: 'a patch on an old disk does not bring a collected document back',
    edits: [
      {
        file: applyPatches,
        find: 'if (confirmation === null) return false',
        replace: 'if (confirmation === null) return true'
      }
    ]
  },
  {
    name: 'delete-leaves-retired-increments',
    rule: 'A delete removes the increments that it has seen, even if their writers are retired.',
    caughtBy: ['script'],
    script: 'a delete on an old disk removes what it saw of a retired writer',
    edits: [
      {
        file: 'storage/documents/counter.ts',
        find: 'isInBase(closedIn, closedIn + roundsToClose)',
        replace: 'false'
      }
    ]
  },
  {
    name: 'writer-continues-on-a-reverted-row',
    rule: 'A node continues a writer only if the row has its last patch.',
    caughtBy: ['script'],
    script: 'a row that vanishes or reverts on the coordinator costs no increment',
    edits: [
      {
        file: applyPatches,
        find: 'epochOf(generated.localActor) > last ? null : last',
        replace: 'last'
      }
    ]
  }
]
