/**
 * Limits the result of a list of commands. A short command can have a long reply, so the node that sends it cannot
 * know how much memory to reserve. A list whose result is over the limit has no effect, and only reports the size.
 */
import { assert } from '../../../core/assert.ts'
import { ByteReader, ByteWriter } from '../../../core/bytes.ts'
import type { ChangeFunction, Command, Effect } from '../../paxos/command.ts'
import { redisChanges } from './command-list.ts'

/** The result of a list never starts with this byte. */
const overLimit = 0xff
const limitBytes = 4
const limitedOf = new Map(redisChanges.map((change) => [change, limited(change)]))

export const limitedRedisChanges: readonly ChangeFunction[] = [...limitedOf.values()]

export function withReplyLimit({ change, argument }: Command, bytesMax: number): Command {
  const wrapped = limitedOf.get(change)
  assert(wrapped !== undefined, 'the command is a list')
  const prefixed = Buffer.allocUnsafe(limitBytes + argument.length)
  prefixed.set(argument, prefixed.writeUInt32BE(bytesMax))
  return { change: wrapped, argument: prefixed }
}

/** Returns the size of a result that was over the limit, or null if the list has run. */
export function neededReplyBytes(result: Uint8Array): number | null {
  return result[0] === overLimit ? new ByteReader(result, 1).varint() : null
}

function limited(change: ChangeFunction): ChangeFunction {
  const apply: ChangeFunction['apply'] = (current, argument, circumstances) => {
    const bytesMax = new ByteReader(argument).bytes(limitBytes).readUInt32BE()
    const effect = change.apply(current, argument.subarray(limitBytes), circumstances) as Effect
    const bytes = effect.result?.length ?? 0
    return bytes <= bytesMax
      ? effect
      : { result: new ByteWriter().uint8(overLimit).varint(bytes).finish() }
  }
  return { ...change, name: `${change.name}-limited`, apply }
}
