import type { Edit, Mutant } from './mutant.ts'

/** Lets a clone keep the rows with this prefix. */
function keep(prefix: string): Edit {
  return {
    file: 'storage/rows/source-records.ts',
    find: 'kindRange(indexPrefix),',
    replace: `kindRange(indexPrefix), kindRange(${prefix.charCodeAt(0)}),`
  }
}

/** Each mutant drops a rule of a clone. */
export const cloneMutants: readonly Mutant[] = [
  {
    name: 'clone-keeps-ballots',
    rule: 'A clone has no ballot row and no start counter of its source.',
    caughtBy: ['linearizable'],
    script: 'a clone does not vote with the ballots of its source',
    edits: [keep('a')]
  },
  {
    name: 'clone-keeps-proofs',
    rule: 'A clone has no watermark and no proof of its source.',
    caughtBy: ['script'],
    script: 'a clone does not serve with the proofs of its source',
    edits: [keep('k')]
  },
  {
    name: 'clone-of-uninformed-source',
    rule: 'The source of a clone has heard the watermarks of every other living replica.',
    caughtBy: ['script'],
    script: 'an old disk is not cloned',
    edits: [
      {
        file: 'server/node/refusal-to-clone.ts',
        find: 'if (unheard.length > 0)',
        replace: 'if (false)'
      }
    ]
  },
  {
    name: 'clone-of-source-that-is-behind',
    rule: 'The source of a clone has the right to fill in all its partitions.',
    caughtBy: ['script'],
    script: 'an old disk is not cloned',
    edits: [
      {
        file: 'server/node/refusal-to-clone.ts',
        find: "!replica.standings.may('fill', partition)",
        replace: 'false'
      }
    ]
  }
]
