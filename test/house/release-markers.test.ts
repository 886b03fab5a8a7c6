import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { root } from '../../deploy/release/manifest.ts'
import { temporaryTarget } from '../backup/backed-up-cluster.ts'
import { lastRelease } from '../processes/upgrade/last-release.ts'

/** Lists the markers for the peers of other releases, in all files below a folder that Git does not ignore. */
function outdatedMarkers(folder: string, release: string): string[] {
  const search = ['grep', '--no-index', '--exclude-standard', '-IioE', 'For [0-9][^ ]* peers']
  const { status, stdout, stderr } = spawnSync('git', search, { cwd: folder, encoding: 'utf8' })
  assert.ok(status === 0 || status === 1, stderr)
  return stdout.split('\n').filter((line) => line !== '' && !line.endsWith(` ${release} peers`))
}

const markerOf = (release: string) => `For ${release} peers`

test('code that exists only for the peers of a release is deleted after the next release', () => {
  const outdated = outdatedMarkers(root, lastRelease.name)
  assert.deepEqual(
    outdated,
    [],
    `A node shares a cluster only with ${lastRelease.name}. Delete the marked code:\n${outdated.join('\n')}`
  )
})

test('an outdated marker is found in any kind of file', (t) => {
  const folder = temporaryTarget(t)
  const files = [
    'bin/a.js',
    'client/python/a.py',
    'deploy/a.yaml',
    'proto/a.proto',
    'server/b/a.ts'
  ]
  for (const file of files) {
    mkdirSync(join(folder, dirname(file)), { recursive: true })
    writeFileSync(join(folder, file), `// ${markerOf('0.1.0')}: a\n// ${markerOf('0.2.0')}: b\n`)
  }
  assert.deepEqual(
    outdatedMarkers(folder, '0.2.0'),
    files.map((file) => `${file}:${markerOf('0.1.0')}`)
  )
})
