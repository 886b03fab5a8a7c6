import assert from 'node:assert/strict'
import { test } from 'node:test'
import { recoverySeconds, searchCapacity } from './capacity.ts'

test('the search ends a little below the capacity, after at most six steps', async () => {
  for (const capacity of [400, 1300, 2000, 3100, 11_000]) {
    let steps = 0
    const found = await searchCapacity(async (rate) => ++steps <= 6 && rate <= capacity)
    assert.ok(steps <= 6 && found <= capacity && found > 0.85 * capacity, `${found} of ${capacity}`)
  }
  assert.equal(await searchCapacity(async () => false), 0)
})

test('a store has recovered after the last second in which less than 99 % succeeded', () => {
  assert.equal(recoverySeconds(100, [99, 100, 100]), 0)
  assert.equal(recoverySeconds(100, [0, 100, 98, 100, 100]), 3)
  assert.equal(recoverySeconds(100, [0, 0, 0, 100]), null)
})
