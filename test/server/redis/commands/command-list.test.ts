import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ByteWriter } from '../../../../core/bytes.ts'
import { DecodeError } from '../../../../core/errors.ts'
import { collectionMembersMax, receiptWindowMs } from '../../../../core/limits.ts'
import { Receipts } from '../../../../server/paxos/receipts.ts'
import { listCommand, neededReplyBytes } from '../../../../server/redis/commands/command-list.ts'
import { storedExpiryMsMax } from '../../../../server/redis/commands/open-key.ts'
import { redisWordsMax } from '../../../../server/redis/limits.ts'
import { scriptRunner } from '../../../../server/redis/scripts/script-runner.ts'
import { commandIdBytes } from '../../../../storage/versions/receipt-codec.ts'
import { SeededRandom } from '../../../simulator/world/seeded-random.ts'
import { LocalKey } from './local-key.ts'

const holding = (contentType: string, text: string) =>
  Object.assign(new LocalKey(), {
    value: { bytes: Buffer.from(text), contentType, meta: [], expiresAtMs: 0 }
  })
const hashType = 'application/vnd.anneal.hash+json'

test('a watched list runs only at its revision, and a command without effect keeps the revision', async () => {
  const key = new LocalKey()
  await key.run('SADD', 'k', 'a')
  await key.list([
    ['SADD', 'k', 'a'],
    ['SREM', 'k', 'b'],
    ['SETNX', 'k', 'v'],
    ['PERSIST', 'k']
  ])
  assert.equal(await key.list([['DEL', 'k']], { watchedRevision: 0n }), null)
  assert.deepEqual(await key.list([['DEL', 'k']], { watchedRevision: 1n }), [':1\r\n'])
})

test('a transaction asks for room for its replies before it waits for a script', async (t) => {
  const { change, argument } = listCommand(
    [
      ['GET', 'k'],
      ['EVAL_RO', 'return 1', '1', 'k']
    ],
    {
      protocol: 2,
      valueBytesMax: 2 ** 20,
      isTransaction: true,
      replyBytesMax: 100
    }
  )
  const value = {
    bytes: Buffer.alloc(1000),
    contentType: '',
    meta: [],
    expiresAtMs: 0,
    revision: 1n
  }
  const scripts = t.mock.method(scriptRunner, 'run')
  const circumstances = {
    nowMs: 1,
    revision: 1n,
    intent: null,
    newToken: () => 0n,
    key: Buffer.from('k')
  }
  const { result = Buffer.of() } = await change.apply(value, argument, circumstances)
  assert.ok((neededReplyBytes(result) ?? 0) > 1000)
  assert.equal(scripts.mock.callCount(), 0)
})

/** Returns the result that a repeat of the key's latest write would find. Errors: `idempotency_key_expired`. */
function repeatLatestWrite({ nowMs, revision, writtenResult }: LocalKey): Uint8Array | undefined {
  const id = new ByteWriter().uint48(nowMs).bytes(Buffer.alloc(commandIdBytes - 6))
  const identity = { id: id.finish(), fingerprint: 0, isFirstAttempt: false }
  const receipts = new Receipts(undefined, nowMs, receiptWindowMs)
  receipts.add(identity, { result: writtenResult, revision, expiresAtMs: 0 })
  return new Receipts(receipts.encode(), nowMs, receiptWindowMs).find(identity)?.result
}

test('a pipelined write can be repeated, however large the replies of the reads around it are', async () => {
  for (let seed = 0; seed < 30; seed++) {
    const random = new SeededRandom(seed)
    const commands = Array.from({ length: 40 }, () => {
      const text = 'x'.repeat(random.pick([1, 500, 5000]))
      return random.pick([
        ['APPEND', 'k', text],
        ['GET', 'k'],
        ['GETRANGE', 'k', '0', String(text.length)]
      ])
    })
    const [key, reference] = [new LocalKey(), new LocalKey()]
    const replies: string[] = []
    while (replies.length < commands.length) {
      const next = (await key.list(commands.slice(replies.length))) ?? []
      assert.notEqual(next.length, 0)
      replies.push(...next)
      assert.equal(repeatLatestWrite(key)?.length, key.writtenResult.length)
    }
    for (const [i, words] of commands.entries())
      assert.equal(replies[i], await reference.run(...words))
  }
})

test('collections are stored as readable JSON', async () => {
  const stored = async (...words: string[]) => {
    const key = new LocalKey()
    await key.run(...words)
    return `${key.value?.contentType} ${key.value?.bytes}`
  }
  assert.equal(
    await stored('HSET', 'k', 'a', '\xc3\xa9', '\xff', ''),
    `${hashType} [["a","é"],[{"base64":"/w=="},""]]`
  )
  assert.equal(await stored('SADD', 'k', 'a', 'b'), 'application/vnd.anneal.set+json ["a","b"]')
  assert.equal(
    await stored('ZADD', 'k', 'inf', 'a', '1.5', 'b'),
    'application/vnd.anneal.sorted-set+json [["b",1.5],["a","Infinity"]]'
  )
})

test('a forged collection is a string, or is put in order', async () => {
  for (const text of [
    '',
    '[]',
    '{}',
    '[1]',
    '[["a"]]',
    '[["a",null]]',
    '[["a",{"base64":"!"}]]',
    '['.repeat(1e5),
    JSON.stringify(Array(collectionMembersMax + 1).fill(['a', '']))
  ]) {
    assert.deepEqual(
      await holding(hashType, text).list([
        ['TYPE', 'k'],
        ['STRLEN', 'k'],
        ['DEL', 'k']
      ]),
      ['+string\r\n', `:${text.length}\r\n`, ':1\r\n']
    )
  }
  const unsorted = holding('application/vnd.anneal.sorted-set+json', '[["a",1],["b",2],["a",3]]')
  assert.equal(await unsorted.run('ZRANGE', 'k', '0', '-1'), '*2\r\n$1\r\nb\r\n$1\r\na\r\n')
})

test('a list that runs again on the same value has the same effect', async () => {
  const key = new LocalKey()
  await key.run('HSET', 'k', 'n', '1')
  const { value } = key
  for (let attempt = 0; attempt < 3; attempt++)
    assert.equal(await Object.assign(key, { value }).run('HINCRBY', 'k', 'n', '1'), ':2\r\n')
})

test('a command that would exceed the largest value fails alone', async () => {
  const key = new LocalKey()
  const replies = await key.list(
    [
      ['SADD', 'k', 'a'],
      ['SADD', 'k', 'b', 'c'],
      ['SADD', 'k', 'd']
    ],
    { valueBytesMax: 9 }
  )
  assert.match(replies?.[1] ?? '', /would have 13 bytes, and limits.maxValueBytes is 9/)
  assert.equal(String(key.value?.bytes), '["a","d"]')
})

test('offsets, counts and repeated fields cannot allocate without bound', async () => {
  const key = new LocalKey()
  assert.match(await key.run('SETRANGE', 'k', '500000000', 'x'), /limits.maxValueBytes/)
  await key.run('HSET', 'k', 'a', 'x'.repeat(1e6))
  assert.match(await key.run('HRANDFIELD', 'k', '-4000000000'), /out of range/)
  assert.match(
    await key.run('HRANDFIELD', 'k', '-9999', 'WITHVALUES'),
    /^-ERR the reply would have/
  )
  assert.match(await key.run('HMGET', 'k', ...Array(9999).fill('a')), /^-ERR the reply would have/)
  const reads = Array(9999).fill(['HVALS', 'k'])
  assert.equal((await key.list(reads))?.length, 1)
  await assert.rejects(key.list(reads, { isTransaction: true }), { code: 'value_too_large' })
})

test('a proposer refuses a command with more words than a client may send', async () => {
  const words = ['EVAL_RO', 'return 1', '0', ...Array(redisWordsMax).fill('a')]
  await assert.rejects(new LocalKey().list([words]), DecodeError)
})

test('random members are members, and repeat only for a negative count', async () => {
  const key = new LocalKey()
  await key.run('SADD', 'k', 'a', 'b', 'c')
  const members = async (...words: string[]) => (await key.run(...words)).match(/[abc]/g) ?? []
  assert.equal((await members('SRANDMEMBER', 'k', '-7')).length, 7)
  const draws = await Promise.all(
    Array.from({ length: 200 }, () => members('SRANDMEMBER', 'k', '2'))
  )
  assert.equal(new Set(draws.map(String)).size, 3)
  assert.deepEqual([...(await members('SPOP', 'k')), ...(await members('SPOP', 'k', '2'))].sort(), [
    'a',
    'b',
    'c'
  ])
  assert.equal(key.value, null)
})

test('an expiry beyond the range of a row is kept exactly', async () => {
  const key = new LocalKey()
  await key.run('SET', 'k', 'v', 'PXAT', '9223372036854775807')
  assert.equal(key.value?.expiresAtMs, storedExpiryMsMax)
  assert.equal(await key.run('PEXPIRETIME', 'k'), ':9223372036854775807\r\n')
})

test('changing a string keeps its content type, and replacing it does not', async () => {
  const key = holding('text/plain', '1')
  await key.list([
    ['INCR', 'k'],
    ['EXPIRE', 'k', '9']
  ])
  assert.equal(key.value.contentType, 'text/plain')
  await key.run('SET', 'k', 'v')
  assert.equal(key.value.contentType, 'application/octet-stream')
})
