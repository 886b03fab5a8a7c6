import type { Mutant } from './mutant.ts'

/** Each mutant drops a rule of the key log (docs/internals/repair.md#the-key-log). */
export const keyLogMutants: readonly Mutant[] = [
  {
    name: 'log-trusted-without-remainder',
    rule: 'The candidates explain a leaf only if the remainders are equal.',
    caughtBy: ['script'],
    script: 'a key log that is lost, truncated or damaged costs only time',
    edits: [
      {
        file: 'repair/anti-entropy/leaf-descriptions.ts',
        find: 'return remainder !== null && equalBytes(remainder, theirs)',
        replace: 'return true'
      }
    ]
  },
  {
    name: 'remainder-without-the-tree',
    rule: 'A remainder starts from the leaf of the Merkle tree, and so covers the rows that no log names.',
    caughtBy: ['script'],
    script: 'a row that no key log names is repaired beside one that a log names',
    edits: [
      {
        file: 'storage/merkle/leaf-listing.ts',
        find: 'sums.toBytes().subarray(-digestBytes)',
        replace: 'Buffer.alloc(digestBytes)'
      }
    ]
  },
  {
    name: 'log-trimmed-after-one-proof',
    rule: 'An entry of the key log stays until the proofs with all other replicas cover it.',
    caughtBy: ['script'],
    script: 'the key log keeps what an absent replica needs, and empties after its proof',
    edits: [
      {
        file: 'storage/merkle/key-log.ts',
        find: 'Math.min(log.end, ...covered)',
        replace: 'Math.min(log.end, Math.max(...covered))'
      }
    ]
  }
]
