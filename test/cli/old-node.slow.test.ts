import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { program } from '../processes/harness/program.ts'

const oldNode = process.env['TEST_OLD_NODE'] ?? '/usr/bin/node'
const run = (node: string, ...args: string[]) => spawnSync(node, args, { encoding: 'utf8' })

/** Makes a package that has the program's first file, but no bundle. Returns its folder. */
function packageWithoutBundle(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'anneal-package-'))
  t.after(() => rmSync(folder, { recursive: true }))
  cpSync(program, join(folder, 'bin/anneal.js'))
  writeFileSync(join(folder, 'package.json'), '{"type":"module"}')
  return folder
}

test('the system Node.js gets an error if it is too old', { skip: !existsSync(oldNode) }, (t) => {
  const { stdout } = run(oldNode, '--version')
  if (stdout.startsWith('v26.')) return t.skip(`${stdout.trim()} is not old`)
  const inCheckout = run(oldNode, program, '--help')
  const installed = run(oldNode, join(packageWithoutBundle(t), 'bin/anneal.js'), '--help')
  for (const ended of [inCheckout, installed]) {
    assert.equal(ended.status, 1)
    assert.match(ended.stderr, /^anneal: Node\.js 26\.14 or a later 26 is needed, this is v.*\n$/)
  }
  assert.match(inCheckout.stderr, /; after `npm ci`/)
  assert.match(installed.stderr, /; install it, and put it first/)
  assert.doesNotMatch(installed.stderr, /npm/)
})

test('a program that cannot be loaded advises the step that suits its installation', (t) => {
  const folder = packageWithoutBundle(t)
  const lastLine = (env = {}) => {
    const { status, stderr } = spawnSync(process.execPath, [join(folder, 'bin/anneal.js')], {
      encoding: 'utf8',
      env
    })
    assert.equal(status, 1)
    assert.match(stderr, /^anneal: the program cannot be loaded/)
    return stderr.trimEnd().split('\n').at(-1)
  }
  assert.equal(lastLine(), 'anneal: the installation may be incomplete; install Anneal again')
  mkdirSync(join(folder, 'deploy'))
  writeFileSync(join(folder, 'deploy/refresh-bundle.js'), 'export function refreshBundle() {}')
  assert.equal(lastLine(), 'anneal: run `npm ci` in the checkout to install the dependencies')
  assert.match(
    lastLine({ npm_config_global: 'true' }) ?? '',
    /global install.*`npm pack --allow-git=all git\+URL`/
  )
})

test('only the versions of Node.js that have been run are admitted', () => {
  const isAdmitted = (version: string) => {
    const pretend = `Object.defineProperty(process.versions, 'node', { value: '${version}' })`
    const { status, stderr } = run(
      process.execPath,
      `--import=data:text/javascript,${pretend}`,
      program,
      '--version'
    )
    assert.match(stderr, status === 0 ? /^$/ : /is needed/)
    return status === 0
  }
  const versions = ['22.18.0', '24.21.0', '25.9.0', '26.13.0', '26.14.0', '26.15.1', '27.0.0']
  assert.deepEqual(versions.filter(isAdmitted), ['26.14.0', '26.15.1'])
})
