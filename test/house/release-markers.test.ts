import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { lastRelease } from '../processes/upgrade/last-release.ts'

const root = join(import.meta.dirname, '../..')

test('code that exists only for the peers of a release is deleted after the next release', () => {
  const files = globSync(
    '{backup,cli,client,core,dashboard,deploy,proto,repair,ring,server,storage,test}/**/*.{ts,tsx,proto}',
    { cwd: root, exclude: (path) => /(^|\/)(dist|gen|node_modules)$/.test(path) }
  )
  assert.notEqual(files.length, 0)
  const outdated = files.flatMap((file) =>
    [...readFileSync(join(root, file), 'utf8').matchAll(/For (\d\S*) peers:/g)]
      .filter(([, release]) => release !== lastRelease.name)
      .map(([marker]) => `${file} has "${marker}"`)
  )
  assert.deepEqual(
    outdated,
    [],
    `A node shares a cluster only with ${lastRelease.name}. Delete the marked code:\n${outdated.join('\n')}`
  )
})
