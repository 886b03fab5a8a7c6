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

test('a small budget allows large values, and does not change the size limit of a key', () => {
  const load = (memory: string) => {
    const set = ['limits.maxValueBytes=32MiB', `storage.memory=${memory}`]
    return loadConfig({ flags: { set }, env: {}, readFile: () => '' })
  }
  assert.equal(objectBytesOf(load('256MiB').limits), 96 * mebi)
  assert.equal(objectBytesOf(load('1GiB').limits), 96 * mebi)
})
