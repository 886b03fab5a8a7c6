/** The work of Redis commands on several keys, for the atomic layer. Each result has the form of that of a list of commands. */

import { noBytes } from '../../../core/bytes.ts'
import { sumOf } from '../../../core/lists.ts'
import { type Computation, type KeyNeed, unwrittenKey } from '../../atomic/computation.ts'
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

/** Runs the commands of each key. The replies are in the order of `parts`. Only parts that read may name a key twice. */
export function transactionOf(
  parts: readonly CommandsOnKeys[],
  options: ComputationOptions
): Computation {
  // In a fixed order, transactions on the same keys are recognised as such.
  const byKey = Map.groupBy(
    parts.toSorted((a, b) => Number(a.key > b.key) - Number(a.key < b.key)),
    ({ key }) => key
  )
  const names = [...byKey.keys()]
  return {
    keys: [...byKey].map(([key, same]) => ({
      name: storedKeyOf(key),
      need: needOf(same, options)
    })),
    isReadOnly: parts.every(({ commands }) => commands.every(isReadOnlyCommand)),
    comparesRevisions: parts.some(({ watchedRevision }) => watchedRevision !== undefined),
    roomBytes: options.replyBytesMax,
    async compute(found, nowMs) {
      const effects: Effect[] = []
      const nexts: Effect['next'][] = names.map(() => undefined)
      for (const { key, commands, watchedRevision } of parts) {
        const own = { ...options, watchedRevision }
        const effect = await runListHere(
          commands,
          own,
          found[names.indexOf(key)] ?? unwrittenKey,
          nowMs
        )
        // The watched key has changed.
        if (effect.result === undefined) return { nexts: [], result: noBytes, restsOnTime: false }
        effects.push(effect)
        nexts[names.indexOf(key)] = effect.next
      }
      const results = effects.map(({ result = noBytes }) => result)
      const neededBytes = sumOf(results, (result) => neededReplyBytes(result) ?? result.length)
      if (neededBytes > options.replyBytesMax) return { neededBytes }
      return {
        nexts,
        result: joinedResult(results),
        restsOnTime: effects.some(({ restsOnTime }) => restsOnTime)
      }
    }
  }
}

/** The commands after a SET or a DEL do not depend on the earlier value. */
function needOf(parts: readonly CommandsOnKeys[], options: ComputationOptions): KeyNeed {
  const first = parts.flatMap(({ commands }) => commands).find(([name]) => name !== 'exists')
  if (first === undefined || isDelete(first)) return 'presence'
  const value = unconditionalValueOf(first)
  if (value === undefined || value.length > options.valueBytesMax) return 'value'
  const [{ commands, watchedRevision } = {}] = parts
  return commands?.[0] === first && watchedRevision === undefined ? 'nothing' : 'presence'
}

export function isDelete([name]: readonly string[]): boolean {
  return name === 'del' || name === 'unlink'
}

/** Returns the value of a SET that has no condition and no invalid expiry, and does not return the earlier value. */
function unconditionalValueOf([name, , ...args]: readonly string[]): string | undefined {
  const isTime = (word = '') => /^[1-9]\d{0,12}$/.test(word)
  if (name === 'setex' || name === 'psetex') return isTime(args[0]) ? args[1] : undefined
  const [value, unit = '', time] = args
  const hasExpiry = args.length === 3 && /^[ep]x(at)?$/i.test(unit) && isTime(time)
  return name === 'set' && (args.length === 1 || hasExpiry) ? value : undefined
}

/** Moves a value to another key, with its expiry and its metadata. */
export function renameOf(from: string, to: string, options: ComputationOptions): Computation {
  const { protocol, reachedQuota, replyBytesMax } = options
  return {
    keys: [
      { name: storedKeyOf(from), need: 'value' },
      { name: storedKeyOf(to), need: 'nothing' }
    ],
    isReadOnly: false,
    comparesRevisions: false,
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
