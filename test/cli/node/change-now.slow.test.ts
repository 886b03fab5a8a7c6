import assert from 'node:assert/strict'
import { test } from 'node:test'
import { membership, runNode } from './fake-membership.ts'

test('--now commits no step that was staged earlier', async (t) => {
  const refusal = async (line: string, staged: object) => {
    const script = { membership: [membership('normal', { staged: [staged] })] }
    const { exitCode, stderr, writes } = await runNode(t, line, script)
    assert.deepEqual([exitCode, writes], [1, []], line)
    assert.match(stderr, /nothing was staged or committed, because other steps are staged/)
  }
  await Promise.all([
    refusal('leave n4 --now', { action: 'remove', node: 'n2', force: true }),
    refusal('set n4 --zone b --now --force', { action: 'set', node: 'n4', weight: 2 })
  ])
})
