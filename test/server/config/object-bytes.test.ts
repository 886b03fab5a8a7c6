import assert from 'node:assert/strict'
import { test } from 'node:test'
import { objectBytesMax, valueBytesCeiling } from '../../../core/limits.ts'
import { loadConfig } from '../../../server/config/load-config.ts'
import { objectBytesOf } from '../../../server/config/object-bytes.ts'

const mebi = 1024 * 1024
const bytesOf = (maxValueBytes: number, maxInFlightBytes: number) =>
  objectBytesOf({ maxValueBytes, maxInFlightBytes })

test('the siblings of a key fit the in-flight limit, and several large values are allowed', () => {
  assert.equal(bytesOf(mebi, 32 * mebi), 16 * mebi)
  assert.equal(bytesOf(mebi, 1024 * mebi), objectBytesMax)
  assert.equal(bytesOf(mebi, mebi), 3 * mebi)
  assert.equal(bytesOf(valueBytesCeiling, valueBytesCeiling), 3 * valueBytesCeiling)
})

test('a budget that cannot hold the largest value is refused, with the size that can', () => {
  const load = (memory: string) => {
    const set = ['limits.maxValueBytes=32MiB', `storage.memory=${memory}`]
    return loadConfig({ flags: { set }, env: {}, readFile: () => '' })
  }
  assert.throws(
    () => load('512MiB'),
    /512 MiB is too small for limits.maxValueBytes, 32 MiB; raise it to 1 GiB/
  )
  assert.equal(objectBytesOf(load('1GiB').limits), 96 * mebi)
})
