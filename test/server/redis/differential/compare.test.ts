import assert from 'node:assert/strict'
import { test } from 'node:test'
import { firstDifference } from './compare.ts'

const differenceOf = (name: string, ours: string, theirs: string) =>
  firstDifference(
    [[name, 'k']],
    async () => [ours],
    async () => [theirs]
  )

test('the comparison with Valkey ignores the order of a set, but not that of a list', async () => {
  const [ab, ba] = ['*2\r\n+a\r\n+b\r\n', '*2\r\n+b\r\n+a\r\n']
  assert.equal(await differenceOf('SMEMBERS', ab, ba), null)
  assert.notEqual(await differenceOf('LRANGE', ab, ba), null)
})
