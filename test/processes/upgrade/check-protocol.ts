/** `npm run check:protocol`: runs `buf breaking` against the schema of the last release, which it takes from the Git history. */

import { execFileSync, spawnSync } from 'node:child_process'
import { root } from '../../../deploy/release/manifest.ts'
import { lacksReleases, lastRelease } from './last-release.ts'

const lack = lacksReleases()
if (lack) {
  console.error(lack)
  process.exit(1)
}
const archive = ['archive', lastRelease.commit, 'buf.yaml', 'proto']
const input = execFileSync('git', archive, { cwd: root, maxBuffer: Number.POSITIVE_INFINITY })
const { status } = spawnSync('buf', ['breaking', '--against', '-#format=tar'], {
  cwd: root,
  input,
  stdio: ['pipe', 'inherit', 'inherit']
})
if (status !== 0) {
  console.error(
    `buf breaking has failed against release ${lastRelease.name}. Add fields and methods instead of changing them, and reserve the number of a deleted field.`
  )
  process.exitCode = 1
}
