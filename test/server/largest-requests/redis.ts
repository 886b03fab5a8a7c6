import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { handlers } from '../../../server/redis/handlers/table.ts'
import { redisKeysMax } from '../../../server/redis/limits.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { describe, send } from '../../support/http-request.ts'
import { openPipeline } from '../redis/differential/valkey.ts'
import { redisClient, redisPortOf } from '../redis/redis-client.ts'
import { whileOthersAreServed } from './probe.ts'
import {
  excessiveCases,
  largestValues,
  type RedisCase,
  redisCases,
  times,
  wordsOf
} from './redis-cases.ts'

const missedScriptDeadline = /^-ERR the script was stopped .* has run for more than \d+ ms/
const scriptAttemptsMax = 10

/** Fails unless the cases and the table of commands have the same names. */
export function checkRedisCases(): void {
  assert.deepEqual(new Set(redisCases.map(([name]) => name)), new Set(handlers.keys()))
}

export async function testRedisCommands(t: TestContext, node: ServerProcess): Promise<void> {
  checkRedisCases()
  for (const [name, one] of redisCases) await t.test(name, (t) => runCase(t, node, one))
  for (const [name, one] of excessiveCases)
    await t.test(`${name} beyond its limit`, (t) => runCase(t, node, one))

  await t.test('a command on many large collections', async (t) => {
    const client = await redisClient(t, node)
    const keys = times(40, (i) => `set${i}`)
    for (const key of keys) await store(node, key, 'set')
    const replies = await whileOthersAreServed(node, () => client(['mget', ...keys]))
    assert.deepEqual(replies, [`*40${' $-1'.repeat(40)}`])
  })

  await t.test('a pipeline of short commands with long replies', async (t) => {
    const client = await redisClient(t, node)
    await client(...times(32, (i) => `zadd small${i} 0.1 a`))
    const commands = times(32, (i) => `zrandmember small${i} -10000 withscores`)
    const replies = await whileOthersAreServed(node, () => client(...commands))
    assert.deepEqual(
      replies.filter((reply) => !reply.startsWith('*20000 ')),
      []
    )
  })

  await t.test('many connections that each name the most keys', async (t) => {
    const clients = await Promise.all(times(12, () => redisClient(t, node)))
    const words = wordsOf('exists … #', 1 + redisKeysMax)
    const replies = await whileOthersAreServed(node, () =>
      Promise.all(clients.map((client) => client(words)))
    )
    for (const [reply = ''] of replies) assert.match(reply, /^(:\d+|-NOTAPPLIED .*overloaded.*)$/)
  })
}

async function runCase(
  t: TestContext,
  node: ServerProcess,
  { value, commands, refusal }: RedisCase
) {
  const pipeline = await openPipeline(t, redisPortOf(node))
  await pipeline([['del', 'k']])
  if (value !== undefined) await store(node, 'k', value)
  const words = commands()
  const attempt = async () => {
    const replies = await whileOthersAreServed(node, () => pipeline(words))
    return replies.map((reply) => reply.slice(0, 300))
  }
  let starts = await attempt()
  // The deadline of a script is measured by the clock, so a busy machine can miss it. The script has then changed nothing.
  for (let attempts = 1; attempts < scriptAttemptsMax; attempts++) {
    if (refusal !== undefined || !starts.some((reply) => missedScriptDeadline.test(reply))) break
    starts = await attempt()
  }
  if (refusal !== undefined) assert.match(starts.at(-1) ?? '', refusal)
  else
    assert.equal(
      starts.find((reply) => /^(\*\d+\r\n)?-/.test(reply)),
      undefined
    )
}

async function store(node: ServerProcess, key: string, value: keyof typeof largestValues) {
  const [contentType, body] = largestValues[value]
  const headers = { 'Content-Type': contentType }
  const answer = await send(node.url, 'PUT', `/kv/redis-0/${key}`, { headers, body })
  assert.ok(answer.status < 300, describe(answer))
}
