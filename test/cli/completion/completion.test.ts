import assert from 'node:assert/strict'
import { test } from 'node:test'
import { run } from '../fake-terminal.ts'

test('completion lists the supported shells', async () => {
  const { exitCode, stdout, stderr } = await run(['completion', 'tcsh'])
  assert.deepEqual([exitCode, stdout], [2, ''])
  assert.match(stderr, /bash, fish, zsh/)
})
