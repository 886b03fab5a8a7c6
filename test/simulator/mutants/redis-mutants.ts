import { redisCommands } from '../situations.ts'
import type { Mutant } from './mutant.ts'

export const redisMutants: readonly Mutant[] = [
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
