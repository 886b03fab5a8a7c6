import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { parseAddress } from '../../../server/config/address.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { openPipeline } from './differential/valkey.ts'

export function redisPortOf({ settings }: ServerProcess): number {
  return parseAddress(settings.redis ?? '').port
}

/** Sends commands as one pipeline. A reply comes back on one line, without the lengths of its strings. */
export type Send = (...commands: (string | string[])[]) => Promise<string[]>

export async function redisClient(
  t: TestContext,
  node: ServerProcess,
  token?: string
): Promise<Send> {
  const pipeline = await openPipeline(t, redisPortOf(node))
  const send: Send = async (...commands) => {
    const replies = await pipeline(
      commands.map((words) => (typeof words === 'string' ? words.split(' ') : words))
    )
    return replies.map((reply) =>
      reply
        .slice(0, -2)
        .replace(/\$\d+\r\n/g, '')
        .replaceAll('\r\n', ' ')
    )
  }
  if (token !== undefined) assert.deepEqual(await send(['AUTH', token]), ['+OK'])
  return send
}
