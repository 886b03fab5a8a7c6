import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'

export const python = join(
  import.meta.dirname,
  '../../node_modules/.cache/python-client/bin/python'
)
export const skip = !existsSync(python) && 'NOT TRIED: run test/client/python/check.sh'

/** Runs a script of the directory `python`, which must succeed without a warning. */
export function runScript(name: string, ...args: readonly string[]): void {
  const script = join(import.meta.dirname, 'python', name)
  const options = { encoding: 'utf8', timeout: 300_000 } as const
  const { status, stderr } = spawnSync(python, ['-B', script, ...args], options)
  assert.deepEqual({ status, stderr }, { status: 0, stderr: '' })
}
