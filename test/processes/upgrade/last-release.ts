import { execFileSync, spawnSync } from 'node:child_process'
import { symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { readManifest, root } from '../../../deploy/release/manifest.ts'

/** The present code must be able to share a cluster with this release. It changes only when the work on a new release begins. */
export const lastRelease = { name: '0.9.0', commit: '6e4734095b6e90afe7aa7d09fb55b23b772aab3f' }

/** The releases that cannot share a cluster with this one, and what a node of this one says about their nodes. */
export const earlierReleases = [
  {
    name: '0.3.0',
    commit: '4960b06dce4a44b59690a0414228385fdbd09f99',
    reason: /its release is too old/
  },
  {
    name: '0.4.0',
    commit: 'fc217ce179e41e81cf1cfab32ef26eb1e413bf74',
    reason: /speaks version 17 of the peer protocol/
  },
  {
    name: '0.5.0',
    commit: 'cc35227f030f99c405bc69205b9871c382970140',
    reason: /runs release 0\.5\.0, which cannot share a cluster .* each release in turn/
  },
  {
    name: '0.6.0',
    commit: '59a15a866046a7ffe32a56020aa5bcf653407fb9',
    // The node that is dialed first gives its reason.
    reason: /runs release 0\.6\.0, which cannot share a cluster|does not bind its proof/
  },
  {
    name: '0.7.0',
    commit: '3c487b3db1a1607b03c997a66e2912725c4e5e21',
    reason: /runs release 0\.7\.0, which cannot share a cluster .* each release in turn/
  },
  {
    name: '0.8.0',
    commit: '1ff9a4b7a249de04f9d04ab5837e6e3805ad7be2',
    // The node that is dialed first gives its reason.
    reason: /runs release 0\.8\.0, which cannot share a cluster|upgrade all nodes to each release/
  }
]

/** The reason to skip a test that needs the code of a release, or false. The checks in `.ci` fail if a test is skipped. */
export function lacksReleases(): string | false {
  const isMissing = ({ commit }: { commit: string }) =>
    spawnSync('git', ['cat-file', '-e', commit], { cwd: root }).status !== 0
  return (
    [lastRelease, ...earlierReleases].some(isMissing) &&
    'UPGRADE NOT TESTED: this clone lacks the commits of the releases; run `git fetch --unshallow`'
  )
}

/** Builds a release from the Git history in an empty folder, and returns the path of its program. */
export async function buildRelease(commit: string, folder: string): Promise<string> {
  const run = (program: string, ...args: string[]) => execFileSync(program, args, { cwd: folder })
  run('git', '-C', root, 'archive', '--output', join(folder, 'source.tar'), commit)
  run('tar', '-xf', 'source.tar')
  if (isDeepStrictEqual(readManifest(folder).dependencies, readManifest(root).dependencies)) {
    await symlink(join(root, 'node_modules'), join(folder, 'node_modules'))
  } else {
    run('npm', 'ci', '--ignore-scripts', '--prefer-offline', '--no-audit')
  }
  const program = join(folder, 'bin/anneal.js')
  // The first run builds the bundle.
  run(process.execPath, program, '--version')
  return program
}
