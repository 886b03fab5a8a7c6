import assert from 'node:assert/strict'
import { test } from 'node:test'
import { mebi } from '../../core/limits.ts'
import { Collection } from '../../server/redis/commands/collection.ts'
import { collectionCache } from '../../server/redis/commands/collection-cache.ts'
import { execute } from '../../server/redis/commands/key-command.ts'
import { OpenKey } from '../../server/redis/commands/open-key.ts'
import { SortedList } from '../../server/redis/commands/sorted-list.ts'
import { keyCommands } from '../../server/redis/commands/table.ts'
import { LocalKey } from '../server/redis/commands/local-key.ts'

/** Runs a command whose arguments follow its name, without a key. */
function run(key: OpenKey, line: string): void {
  const [name = '', ...args] = line.split(' ')
  execute(keyCommands.get(name) ?? assert.fail(name), key, [name, 'k', ...args])
}

const smallJobs: Record<string, readonly string[]> = {
  'zadd # m#': [
    'zincrby 1 m7',
    'zrank m7',
    'zrevrank m7',
    'zrange 0 2',
    'zrevrange 0 2',
    'zrangebyscore 5 +inf limit 3 2',
    'zrevrangebyscore +inf 5 limit 3 2',
    'zcount 5 +inf',
    'zpopmin',
    'zpopmax 2',
    'zremrangebyrank 0 1',
    'zremrangebyscore 20 21',
    'zrandmember 2'
  ],
  'zadd 0 m#': ['zadd 0 new', 'zrangebylex [m5 + limit 0 2', 'zlexcount - +'],
  'sadd m#': ['sadd new', 'spop', 'srandmember -2'],
  'hset m# v': ['hset m7 w', 'hdel m8', 'hrandfield 2']
}

test('a command on a few members costs no more in a large collection', (t) => {
  for (const [fill, commands] of Object.entries(smallJobs)) {
    const stepsAt = (size: number) => {
      const key = new OpenKey(null, 0, mebi)
      for (let i = 0; i < size; i++) run(key, fill.replaceAll('#', String(i + 10)))
      key.close()
      key.steps = 0
      const listings = t.mock.method(SortedList.prototype, 'slice')
      for (const command of commands) run(key, command)
      listings.mock.restore()
      assert.ok(listings.mock.calls.every(({ result = [] }) => result.length < 10))
      return key.steps
    }
    const [small, large] = [stepsAt(100), stepsAt(5000)]
    assert.ok(large < 1.01 * small, `${fill}: ${small} and ${large} steps`)
  }
})

async function hashes(count: number): Promise<LocalKey[]> {
  const keys = Array.from({ length: count }, () => new LocalKey())
  for (const [i, key] of keys.entries())
    await key.run('HSET', 'k', ...Array.from({ length: 2000 }, (_, j) => `${i}-${j}`))
  return keys
}

test('collections that are used in turn are not decoded again, even after a reply that had no room', async (t) => {
  collectionCache.bytesMax = mebi
  const keys = await hashes(3)
  const decodes = t.mock.method(Collection, 'decode')
  for (const [i, key] of [...keys.entries(), ...keys.entries()]) {
    await key.list([['HGETALL', 'k']], { replyBytesMax: 10 })
    assert.equal(await key.run('HGET', 'k', `${i}-0`), `$3\r\n${i}-1\r\n`)
  }
  assert.equal(decodes.mock.callCount(), 0)
})

test('the decoded collections stay within their memory, except for the latest', async (t) => {
  const decodes = t.mock.method(Collection, 'decode')
  for (const [bytesMax, kept] of [
    [mebi, 5],
    [0, 1]
  ] as const) {
    collectionCache.bytesMax = bytesMax
    const keys = await hashes(8)
    decodes.mock.resetCalls()
    for (const key of keys.reverse()) await key.run('HLEN', 'k')
    assert.equal(decodes.mock.callCount(), keys.length - kept)
  }
})

test('a change that has not taken effect is not in the cache', async () => {
  collectionCache.bytesMax = mebi
  const [key = assert.fail()] = await hashes(1)
  const { value } = key
  await key.list(
    [
      ['HSET', 'k', '0-0', 'x'],
      ['HGETALL', 'k']
    ],
    { isTransaction: true, replyBytesMax: 10 }
  )
  assert.equal(await key.run('HGET', 'k', '0-0'), '$3\r\n0-1\r\n')
  await key.run('HSET', 'k', '0-0', 'x')
  assert.equal(await Object.assign(key, { value }).run('HGET', 'k', '0-0'), '$3\r\n0-1\r\n')
})
