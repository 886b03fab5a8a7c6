/** The Redis transactions and collections, through node-redis. The generator in Go sends the strings. */
import { randomBytes, randomInt } from 'node:crypto'
import { createClient } from '@redis/client'
import { keyName } from '../../../cli/bench/keys.ts'
import { assert } from '../../../core/assert.ts'
import { consecutive } from '../../../core/lists.ts'
import { expectAnswer, measureClosedLoop } from '../compare/closed-loop.ts'
import type { GoPlan } from '../compare/go-generator.ts'
import type { RunReport } from '../measure-run.ts'
import { ownKey } from './own-key.ts'

const fieldChars = 32
const fieldValue = () => randomBytes(fieldChars / 2).toString('hex')

function connect(address: string) {
  const client = createClient({ url: `redis://${address}`, socket: { reconnectStrategy: false } })
  // A broken connection also rejects the commands, which reports it.
  return client.on('error', () => {}).connect()
}

/** Writes a hash and a sorted set of `members` members for each key. */
export async function fillCollections(
  address: string,
  prefix: string,
  keys: number,
  members: number
): Promise<void> {
  const client = await connect(address)
  const numbers = [...consecutive(0, members)]
  try {
    for (const key of consecutive(0, keys).map(keyName)) {
      await client.hSet(
        `${prefix}:hash:${key}`,
        numbers.flatMap((n) => [`m${n}`, fieldValue()])
      )
      await client.zAdd(
        `${prefix}:ranks:${key}`,
        numbers.map((score) => ({ score, value: `m${score}` }))
      )
    }
  } finally {
    client.destroy()
  }
}

/** Runs a turn. All lanes share one connection, as in an application. */
export async function measureRedis(
  plan: GoPlan,
  pids: readonly number[],
  signal: AbortSignal
): Promise<RunReport> {
  const client = await connect(plan.addresses[0] ?? '')
  const hash = (key: string) => `${plan.bucket}:hash:${key}`
  const operations: Record<string, (key: string) => Promise<boolean>> = {
    async transaction(key) {
      const value = randomBytes(plan.valueBytes)
      return (
        String(await client.multi().set(`a-${key}`, value).set(`b-${key}`, value).exec()) ===
        'OK,OK'
      )
    },
    hset: async (key) => (await client.hSet(hash(key), 'm1', fieldValue())) === 0,
    hget: async (key) => (await client.hGet(hash(key), 'm1'))?.length === fieldChars,
    async ranking(key) {
      const ranks = `${plan.bucket}:ranks:${key}`
      const move = client.multi().zAdd(ranks, { score: randomInt(1e6), value: 'm1' })
      const [, lowest] = await move.zRange(ranks, 0, 9).execTyped()
      return lowest.length === 10
    }
  }
  const operate = operations[plan.operation]
  try {
    assert(operate !== undefined, 'node-redis has the operation of each of its rows')
    return await measureClosedLoop(plan, pids, signal, async (lane) =>
      expectAnswer(await operate(ownKey(plan, lane)))
    )
  } finally {
    if (client.isOpen) client.destroy()
  }
}
