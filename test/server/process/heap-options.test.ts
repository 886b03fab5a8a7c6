import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { test } from 'node:test'
import { gibi, mebi } from '../../../core/limits.ts'
import { memoryBudget } from '../../../server/config/memory-budget.ts'
import { collectorFlagsOf } from '../../../server/process/heap-options.ts'

const flagsOf = (memory: number) =>
  collectorFlagsOf(memoryBudget({ memory, rowCacheBytes: null, writeBufferBytes: null }))

test('this Node.js knows every option of V8 that a node sets', () => {
  const help = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' })
  const known = new Set(help.match(/(?<=^ {2})--[\w-]+/gm))
  const names = flagsOf(gibi).map((flag) => flag.replace(/=.*/, ''))
  assert.notEqual(names.length, 0)
  assert.deepEqual(
    names.filter((name) => !known.has(name)),
    []
  )
})

test('a process goes on if V8 does not know an option', () => {
  const program = "v8.setFlagsFromString('--no-such-option'); console.log('started')"
  const { status, stdout } = spawnSync(process.execPath, ['-e', program], { encoding: 'utf8' })
  assert.deepEqual([status, stdout.trim().split('\n').at(-1)], [0, 'started'])
})

test('a small budget trades no memory for speed', () => {
  assert.deepEqual(flagsOf(511 * mebi), [])
})
