/** The work of Redis commands on several keys, for the atomic layer. Each result has the form of that of a list of commands. */

import { noBytes } from '../../../core/bytes.ts'
import { sumOf } from '../../../core/lists.ts'
import { type Computation, unwrittenKey } from '../../atomic/computation.ts'
import { quotaExceeded } from '../../data/quotas.ts'
import type { Effect } from '../../paxos/command.ts'
import { storedKeyOf } from '../databases.ts'
import { error, ok } from '../reply.ts'
import {
  type CommandListOptions,
  joinedResult,
  neededReplyBytes,
  resultOfReply,
  runListHere
} from './command-list.ts'
import { isReadOnlyCommand } from './table.ts'

/** The commands of a transaction on one of its keys. */
export interface CommandsOnKeys {
  readonly key: string
  readonly commands: readonly (readonly string[])[]
  /** See `CommandListOptions.watchedRevision`. */
  readonly watchedRevision?: bigint | undefined
}

/** `replyBytesMax` is the memory for the values of the keys, and also that for the replies. */
export type ComputationOptions = Omit<CommandListOptions, 'watchedRevision' | 'replyBytesMax'> & {
  readonly replyBytesMax: number
}

/** Runs the commands of each key. The replies are in the order of `parts`. */
export function transactionOf(
  parts: readonly CommandsOnKeys[],
  options: ComputationOptions
): Computation {
  return {
    keys: parts.map((part) => ({ name: storedKeyOf(part.key), isRead: needsValue(part) })),
    isReadOnly: parts.every(({ commands }) => commands.every(isReadOnlyCommand)),
    roomBytes: options.replyBytesMax,
    async compute(found, nowMs) {
      const effects: Effect[] = []
      for (const [i, { commands, watchedRevision }] of parts.entries()) {
        const own = { ...options, watchedRevision }
        const effect = await runListHere(commands, own, found[i] ?? unwrittenKey, nowMs)
        // The watched key has changed.
        if (effect.result === undefined) return { nexts: [], result: noBytes, restsOnTime: false }
        effects.push(effect)
      }
      const results = effects.map(({ result = noBytes }) => result)
      const neededBytes = sumOf(results, (result) => neededReplyBytes(result) ?? result.length)
      if (neededBytes > options.replyBytesMax) return { neededBytes }
      return {
        nexts: effects.map(({ next }) => next),
        result: joinedResult(results),
        restsOnTime: effects.some(({ restsOnTime }) => restsOnTime)
      }
    }
  }
}

/** A plain SET replaces any value. So an MSET reads nothing, and no other write makes it start again. */
function needsValue({ commands, watchedRevision }: CommandsOnKeys): boolean {
  const isPlainSet = (words: readonly string[]) => words[0] === 'set' && words.length === 3
  return watchedRevision !== undefined || !commands.every(isPlainSet)
}

/** Moves a value to another key, with its expiry and its metadata. */
export function renameOf(from: string, to: string, options: ComputationOptions): Computation {
  const { protocol, reachedQuota, replyBytesMax } = options
  return {
    keys: [
      { name: storedKeyOf(from), isRead: true },
      { name: storedKeyOf(to), isRead: false }
    ],
    isReadOnly: false,
    roomBytes: replyBytesMax,
    async compute([{ value } = unwrittenKey]) {
      if (value !== null && reachedQuota) throw quotaExceeded('this database', reachedQuota)
      return {
        nexts: value === null ? [] : [null, value],
        result: resultOfReply(value === null ? error('ERR no such key') : ok, protocol),
        restsOnTime: false
      }
    }
  }
}
