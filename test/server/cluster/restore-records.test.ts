import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ByteWriter } from '../../../core/bytes.ts'
import { restoreProgressKind } from '../../../server/cluster/restore-records.ts'

const { encode, decode, merge } = restoreProgressKind
const unfinished = [
  { backup: 'b-1', bucket: '0a', source: '', part: '', sinceMs: 5 },
  { backup: 'b-2', bucket: '', source: '0b', part: '0c', sinceMs: 6 }
]
const progress = { startedMs: 1, savedMs: 2, name: 'f0', cursors: [7], keys: 9, unfinished }
const withName = (name: string) =>
  new ByteWriter().varint(1).varint(2).string(name).varint(1).varint(7)

test('the unfinished restores have a field of their own', () => {
  for (const some of [unfinished, []]) {
    const record = { ...progress, unfinished: some, isPacked: false }
    const bytes = encode(record)
    const head = withName('f0').varint(9).varint(some.length).finish()
    assert.deepEqual(bytes.subarray(0, head.length), head)
    assert.deepEqual(decode(bytes, ''), record)
  }
})

test('a record of format 12 is read whole, and keeps its bytes for the peers that have it', () => {
  const stored = withName('f0 b-1/0a///5 b-2//0b/0c/6').varint(9).finish()
  const record = decode(stored, '')
  assert.deepEqual(record, { ...progress, isPacked: true })
  assert.deepEqual(encode(record), stored)
  const later = { ...progress, savedMs: 3, isPacked: false }
  assert.deepEqual([merge(record, later), merge(later, record)], [later, later])
})

test('a record of format 11 has no keys to skip', () => {
  const record = decode(withName('f0').finish(), '')
  assert.deepEqual(record, { ...progress, keys: 0, unfinished: [], isPacked: true })
})
