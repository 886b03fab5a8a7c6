import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ringPositionOf } from '../../../ring/ring-position.ts'
import { makeObjectKey, type ObjectKey } from '../../../storage/rows/keys.ts'
import { makeActor } from '../../../storage/versions/version-vector.ts'
import { keyOf, MemoryReplica, version } from './memory-replica.ts'
import { Pair } from './pair.ts'

test('a leaf whose versions exceed a message is repaired exactly', async () => {
  const [ours, theirs] = [new MemoryReplica(1), new MemoryReplica(1)]
  const actors = Array.from({ length: 2000 }, (_, i) => makeActor(`${i}`.padStart(8, '0'), 2 ** 40))
  const causalContext = new Map(actors.map((actor) => [actor, 2 ** 40 + 1]))
  const keys: ObjectKey[] = []
  for (let i = 0; keys.length < 160; i++) {
    const key = keyOf('b', `key ${i}`)
    if (ours.trees.leafOf(key).leaf === 1000) keys.push(key)
  }
  for (const [i, key] of keys.entries()) {
    const shared = version('n3')
    for (const side of [ours, theirs]) side.put(key, [shared])
    if (i % 4 > 0) theirs.put(key, [{ ...version('n2'), causalContext }])
    if (i % 4 > 2) ours.put(key, [version('n1')])
  }
  const pair = new Pair(ours, theirs)
  await pair.run({ partitions: [0] })
  assert.deepEqual([pair.failures, ours.roots()], [[], theirs.roots()])
  assert.deepEqual([ours.received, theirs.received], [120, 40])
})

test('a leaf with 100,000 rows that all differ is compared in parts', async () => {
  const [ours, theirs] = [new MemoryReplica(1), new MemoryReplica(1)]
  const { bucket } = keyOf('b', 'any')
  const position = Buffer.alloc(ringPositionOf(bucket, bucket).length, 0xff)
  const [mine, yours] = [version('n1'), version('n2')]
  for (let i = 0; i < 100_000; i++) {
    const key = makeObjectKey(position, bucket, Buffer.from(`${i}`))
    ours.put(key, [mine])
    theirs.put(key, [yours])
  }
  const pair = new Pair(ours, theirs)
  const { counters } = await pair.run({ partitions: [0], dryRun: true })
  assert.deepEqual([pair.failures, counters.differences], [[], 100_000])
})
