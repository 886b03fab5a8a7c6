import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'

const tests = join(import.meta.dirname, '..')

test('every folder of tests has fast ones, so that `npm test` covers every part', () => {
  const files = readdirSync(tests, { recursive: true, encoding: 'utf8' })
  const testFiles = files.filter((file) => file.endsWith('.test.ts'))
  const fast = new Set(
    testFiles.filter((file) => !/\.(slow|long)\.test\.ts$/.test(file)).map((file) => dirname(file))
  )
  const lacking = new Set(testFiles.map((file) => dirname(file)).filter((name) => !fast.has(name)))
  assert.deepEqual([...lacking], [])
})
