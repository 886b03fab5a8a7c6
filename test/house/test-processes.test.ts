import assert from 'node:assert/strict'
import { test } from 'node:test'
import { concurrencyFor } from './test-processes.ts'

const gibi = 1024 ** 3

test('the memory of the machine or of its container limits the number of processes', () => {
  const onSixteenCores = (total: number, constrained: number) =>
    concurrencyFor({ cores: 16, totalBytes: total * gibi, constrainedBytes: constrained * gibi })
  assert.equal(onSixteenCores(64, 0), 17)
  assert.equal(onSixteenCores(4, 0), 4)
  assert.equal(onSixteenCores(4, 2 ** 34), 4)
  assert.equal(onSixteenCores(64, 2), 2)
  assert.equal(onSixteenCores(64, 0.5), 1)
})
