import assert from 'node:assert/strict'
import { it } from 'node:test'
import { keyIn, TopicIndex, topicOf, watchPathOf } from '../../../server/watch/topics.ts'
import { storedBucket } from '../../../storage/rows/stored-bucket.ts'

it('finds the watchers of a key in any generation, and none of another bucket', () => {
  const index = new TopicIndex<string>()
  const topics = [
    ['key', 'b', 'ab'],
    ['key', 'b', 'a'],
    ['prefix', 'b', ''],
    ['prefix', 'b', 'ab'],
    ['prefix', 'b', 'abc'],
    ['prefix', 'ba', 'b']
  ] as const
  for (const [kind, bucket, key] of topics) {
    index.add(topicOf(kind, Buffer.from(bucket), Buffer.from(key)), `${kind} ${bucket}/${key}`)
  }
  const path = watchPathOf(storedBucket('b', { number: 3, type: 'lww' }), Buffer.from('ab'))
  const found: string[] = []
  index.match(path, (watcher) => found.push(watcher))
  assert.deepEqual(found.sort(), ['key b/ab', 'prefix b/', 'prefix b/ab'])
  assert.equal(keyIn(path), 'ab')
})
