import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defaultScenarios, parseScenarios } from './command.ts'

test('a list of scenarios is read in its order', () => {
  assert.deepEqual(parseScenarios('0, 1000,empty'), [
    { name: '0', stale: 0 },
    { name: '1000', stale: 1000 },
    { name: 'empty', stale: 'all' }
  ])
  assert.equal(parseScenarios(defaultScenarios).length, 5)
})

for (const wrong of ['', '3,', '-1', '1e3', 'all', '3+', '12345678901']) {
  test(`${JSON.stringify(wrong)} is refused with what is understood`, () => {
    assert.throws(() => parseScenarios(wrong), /a number of keys or `empty`/)
  })
}
