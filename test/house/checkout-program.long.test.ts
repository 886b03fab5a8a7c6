import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'

const root = join(import.meta.dirname, '../..')
const checkout = mkdtempSync(join(tmpdir(), 'anneal-checkout-'))
const program = join(checkout, 'bin/anneal.js')
const source = join(checkout, 'cli/demo/demo.ts')
const bundle = join(checkout, 'dist/server/main.js')

before(() => {
  const folders = [
    'core',
    'ring',
    'backup',
    'storage',
    'proto',
    'repair',
    'server',
    'dashboard',
    'cli',
    'client',
    'bin',
    'deploy'
  ]
  for (const name of [...folders, 'package.json', 'tsconfig.json']) {
    cpSync(join(root, name), join(checkout, name), { recursive: true })
  }
  mkdirSync(join(checkout, 'node_modules'))
  for (const name of readdirSync(join(root, 'node_modules'))) {
    if (name === '.cache') continue
    symlinkSync(join(root, 'node_modules', name), join(checkout, 'node_modules', name))
  }
})

after(() => rmSync(checkout, { recursive: true, force: true }))

function help(): string {
  return execFileSync(process.execPath, [program, 'demo', '--help'], { encoding: 'utf8' })
}

function replaceInSource(old: string, fresh: string): void {
  const text = readFileSync(source, 'utf8')
  assert.ok(text.includes(old))
  writeFileSync(source, text.replace(old, fresh))
}

test('a checkout runs its current sources and bundles them once per change', () => {
  assert.match(help(), /Run a whole cluster on this machine/)
  const { mtimeMs } = statSync(bundle)
  help()
  assert.equal(statSync(bundle).mtimeMs, mtimeMs)

  replaceInSource('run a whole cluster', 'run a changed cluster')
  assert.match(help(), /Run a changed cluster/)
  assert.ok(statSync(bundle).mtimeMs > mtimeMs)
})

test('a stack trace names the source file and line', () => {
  const start = /^export function registerDemo\(.*$/m.exec(readFileSync(source, 'utf8'))?.[0] ?? ''
  replaceInSource(start, `${start}\n  throw new Error('a bug')`)
  const line = readFileSync(source, 'utf8').split('\n').indexOf(start) + 2
  const { stderr } = spawnSync(process.execPath, [program, 'demo'], { encoding: 'utf8' })
  assert.ok(stderr.includes(`cli/demo/demo.ts:${line}:`), stderr)
})
