import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { root } from '../../../deploy/release/manifest.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { program } from '../harness/program.ts'
import { buildRelease, lacksReleases, lastRelease } from './last-release.ts'

const venv = 'node_modules/.cache/python-client'
const skip =
  lacksReleases() || (!existsSync(join(root, venv)) && 'NOT TRIED: run test/client/python/check.sh')

test(`the TypeScript and Python clients of ${lastRelease.name} pass their own scenarios against this server`, {
  skip
}, async (t) => {
  const folder = temporaryTarget(t)
  await buildRelease(lastRelease.commit, folder)
  await writeFile(
    join(folder, 'test/processes/harness/program.ts'),
    `export const program = ${JSON.stringify(program)}`
  )
  if (!existsSync(join(folder, venv))) {
    await mkdir(dirname(join(folder, venv)), { recursive: true })
    await symlink(join(root, venv), join(folder, venv))
  }
  const { status, stdout, stderr } = spawnSync(
    process.execPath,
    ['--test-reporter=tap', 'test/client/scenarios.slow.test.ts'],
    {
      cwd: folder,
      encoding: 'utf8',
      // Python searches this path before the environment, which has the present client.
      env: { PATH: process.env['PATH'], PYTHONPATH: join(folder, 'client/python/src') }
    }
  )
  assert.equal(status, 0, `${stdout}${stderr}`)
  assert.match(stdout, /^ok .*Python/m)
})
