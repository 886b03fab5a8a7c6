import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { test } from 'node:test'
import { program } from '../processes/harness/program.ts'

const oldNode = process.env['TEST_OLD_NODE'] ?? '/usr/bin/node'
const runOld = (...args: string[]) => spawnSync(oldNode, args, { encoding: 'utf8' })

test('the system Node.js gets an error if it is too old', { skip: !existsSync(oldNode) }, (t) => {
  const { stdout } = runOld('--version')
  const [major = 0, minor = 0] = stdout.slice(1).split('.').map(Number)
  if (major > 22 || (major === 22 && minor >= 18)) return t.skip(`${stdout.trim()} is not old`)
  const ended = runOld(program, '--help')
  assert.equal(ended.status, 1)
  assert.match(ended.stderr, /^anneal: Node\.js 22\.18 or later is needed, this is v.*\n$/)
})
