import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'

const root = join(import.meta.dirname, '../..')

/** The folders from the top down. A file imports only from its own folder and from those below it. */
const order = [
  'bin',
  'cli',
  'dashboard',
  'server',
  'server/http',
  'server/redis',
  'server/gateway',
  'server/node',
  'server/admin',
  'server/api',
  'server/status',
  'server/membership',
  'server/watch',
  'server/data',
  'server/paxos',
  'server/quorum',
  'server/replica',
  'server/peers',
  'server/cluster',
  'server/process',
  'server/tls',
  'server/config',
  'backup',
  'repair',
  'storage',
  'ring',
  'proto',
  'core'
]

/** These folders get time, randomness and I/O through `core/ports.ts`, so that the simulator can run them. */
const pureFolders = /^(core|proto|ring|repair|storage(?!\/leveldb)|server\/peers\/codec)\//
const purePackages =
  /^(@bufbuild\/protobuf|@noble\/hashes|hash-wasm|lru-cache|tinyqueue|typebox|node:zlib)(\/|$)/

const folderOf = (path: string) => order.findLast((folder) => path.startsWith(`${folder}/`))

function importsIn(folders: readonly string[]): { file: string; specifier: string }[] {
  return folders
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((file) =>
        join(folder, file)
      )
    )
    .filter((file) => /\.(js|tsx?)$/.test(file) && !/\/(dist|node_modules)\//.test(file))
    .flatMap((file) =>
      [...readFileSync(join(root, file), 'utf8').matchAll(importPattern)].map(
        ([, specifier = '']) => ({ file, specifier })
      )
    )
}

const importPattern = /(?:^(?:import|export|}) [^'\n]*\bfrom |^import |\bimport\()'([^'\n]+)'/gm
const imports = importsIn(order.filter((folder) => !folder.includes('/')))

test('imports run downwards', () => {
  const upwards = imports
    .filter(({ specifier }) => specifier.startsWith('.'))
    .map(({ file, specifier }) => ({ file, target: join(dirname(file), specifier) }))
    .filter(({ file, target }) => {
      if (file.startsWith('bin/')) return false
      if (target.startsWith('client/')) return !/^(cli|dashboard)\//.test(file)
      return order.indexOf(folderOf(target) ?? '') < order.indexOf(folderOf(file) ?? '')
    })
    .map(({ file, target }) => `${file} -> ${target}`)
  assert.deepEqual(upwards, [])
})

test('the protocol code imports no package that performs I/O', () => {
  const impure = imports.filter(
    ({ file, specifier }) =>
      pureFolders.test(file) && !specifier.startsWith('.') && !purePackages.test(specifier)
  )
  assert.deepEqual(impure, [{ file: 'core/latency-histogram.ts', specifier: 'node:perf_hooks' }])
})

test('the client imports only its own files and its hash', () => {
  const foreign = importsIn(['client']).filter(({ specifier }) => !specifier.startsWith('./'))
  assert.deepEqual(foreign, [
    { file: 'client/ring-position.ts', specifier: '@noble/hashes/blake3.js' }
  ])
})

test("the dashboard's page imports only types from the server, so no server code reaches the browser", () => {
  const page = new Set(importsIn(['dashboard/page']).map(({ file }) => file))
  const valueImport = /^import (?!type )[^']*'(\.[^']+)'/gm
  const outside = [...page]
    .flatMap((file) =>
      [...readFileSync(join(root, file), 'utf8').matchAll(valueImport)].map(([, specifier = '']) =>
        join(dirname(file), specifier)
      )
    )
    .filter((target) => !/^(dashboard\/page|client|core)\//.test(target))
  assert.deepEqual(outside, [])
})
