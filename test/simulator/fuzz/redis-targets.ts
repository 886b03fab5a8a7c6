import { isDeepStrictEqual } from 'node:util'
import {
  type ParsedCommand,
  RequestParser
} from '../../../server/redis/connection/request-parser.ts'
import { encodeReply } from '../../../server/redis/reply.ts'
import { mutateBytes } from './byte-mutations.ts'
import { attempt, type FuzzTarget, type Mutator, mustHold, type Verdict } from './fuzz-target.ts'
import { mutateText } from './text-mutations.ts'

const corpus = [
  '*3\r\n$3\r\nSET\r\n$0\r\n\r\n$4\r\n\r\n\0\xff\r\n*1\r\n$4\r\nPING\r\n',
  `*2\r\n$100\r\n${'x'.repeat(100)}\r\n$1\r\na\r\nPING\n`,
  `*30\r\n${'$1\r\na\r\n'.repeat(30)}*0\r\n*-1\r\n`,
  `SET "a\\x00\\n\\"" 'b\\'c' d"e"\r\n\r\n  GET\ta\n`,
  '*2147483647\r\n$536870912\r\nabc'
].map((text) => Buffer.from(text, 'latin1'))

const tight = { wordBytesMax: 64, commandBytesMax: 1024 }
const ample = { wordBytesMax: 2 ** 30, commandBytesMax: 2 ** 30 }

function parse(input: Buffer, chunkBytes: number, limits = tight) {
  const parser = new RequestParser(limits)
  const commands: ParsedCommand[] = []
  const { ok } = attempt(() => {
    for (let at = 0; at < input.length; at += chunkBytes) {
      parser.push(input.subarray(at, at + chunkBytes))
      for (
        let next = parser.next('authenticated');
        next !== null;
        next = parser.next('authenticated')
      )
        commands.push(next)
      mustHold(
        parser.heldBytes <= 2 * (input.length + limits.commandBytesMax),
        'memory follows the bytes that have arrived'
      )
    }
  }, 'decode error')
  return { ok, commands }
}

/** The requests of a Redis client. */
export function redisRequestTarget(): FuzzTarget {
  const run = (input: Buffer): Verdict => {
    const whole = parse(input, input.length)
    for (const chunkBytes of [Math.ceil(input.length / 256), 7 + (input.length >> 5)])
      mustHold(
        isDeepStrictEqual(parse(input, chunkBytes), whole),
        'the result does not depend on how the bytes arrive'
      )
    const commands = whole.commands.filter((command) => command !== 'tooLarge')
    const again = Buffer.concat(commands.map((words) => encodeReply(words, 2)))
    mustHold(
      isDeepStrictEqual(parse(again, again.length, ample).commands, commands),
      'an encoded command comes back'
    )
    return whole.ok ? 'accepted' : 'refused'
  }
  const mutate: Mutator = (random, input, donor) =>
    (random.chance(0.5) ? mutateBytes : mutateText)(random, input, donor)
  return { name: 'redis-request', corpus, donors: corpus, mutate, run }
}
