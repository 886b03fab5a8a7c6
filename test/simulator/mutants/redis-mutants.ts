import { redisCommands } from '../situations.ts'
import type { Mutant } from './mutant.ts'

const computedWrite = 'server/atomic/computed-write.ts'

export const redisMutants: readonly Mutant[] = [
  {
    name: 'transaction-ignores-changed-keys',
    rule: 'A transaction that has read without locks commits only if its keys are unchanged.',
    caughtBy: ['redis'],
    situation: redisCommands,
    edits: [{ file: computedWrite, find: 'this.#parts.every(isUnchanged)', replace: 'true' }]
  },
  {
    name: 'transaction-reads-once',
    rule: 'A transaction that only reads checks that no key has changed in between.',
    caughtBy: ['redis'],
    situation: redisCommands,
    edits: [
      {
        file: 'server/atomic/snapshot.ts',
        find: 'first === null ? proven',
        replace: 'true ? proven'
      }
    ]
  },
  {
    name: 'transaction-stages-one-key',
    rule: 'A transaction that has read under locks gives each lock its value before it commits.',
    caughtBy: ['redis'],
    situation: redisCommands,
    edits: [
      {
        file: computedWrite,
        find: 'next === locked[index] ||',
        replace: 'next === locked[index] || place > 0 ||'
      }
    ]
  },
  {
    name: 'watched-key-not-compared',
    rule: 'A transaction after WATCH runs only if the key is unchanged.',
    caughtBy: ['redis'],
    situation: redisCommands,
    edits: [
      {
        file: 'server/redis/commands/command-list.ts',
        find: 'watchedRevision !== null',
        replace: 'false'
      }
    ]
  },
  {
    name: 'flush-answers-early',
    rule: 'No command that follows the answer to FLUSHDB finds an earlier key.',
    caughtBy: ['redis'],
    situation: redisCommands,
    edits: [
      {
        file: 'server/redis/databases.ts',
        find: 'await this.#buckets.empty(',
        replace: 'void this.#buckets.empty('
      }
    ]
  }
]
