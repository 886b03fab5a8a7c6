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
  'server/supervisor',
  'server/http',
  'server/redis',
  'server/gateway',
  'server/node',
  'server/admin',
  'server/api',
  'server/status',
  'server/membership',
  'server/watch',
  'server/atomic',
  'server/data',
  'server/paxos',
  'server/quorum',
  'server/replica',
  'server/health',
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

/** Lists the imports of the files that match `files` whose targets are forbidden. */
function forbiddenImports(files: RegExp, isForbidden: (target: string) => boolean): string[] {
  return imports
    .filter(({ file, specifier }) => files.test(file) && specifier.startsWith('.'))
    .map(({ file, specifier }) => ({ file, target: join(dirname(file), specifier) }))
    .filter(({ target }) => isForbidden(target))
    .map(({ file, target }) => `${file} -> ${target}`)
}

const frontEnds = /^(dashboard|server\/(http|redis|gateway|supervisor))\//
const dynamoCore = /^(ring|storage|repair|server\/(quorum|paxos|replica|health|peers|data))\//
const services = /^(backup|server\/(admin|status|membership|watch|atomic|cluster))\//

/**
 * The files of the core and of the services that a front end may import. It takes only types of plain values, schemas,
 * limits and pure functions from them.
 */
const valueFiles = new Set([
  'backup/create/retention-rule.ts',
  'backup/job.ts',
  'ring/membership/host-names.ts',
  'ring/replication.ts',
  'server/atomic/computation.ts',
  'server/cluster/access/permissions.ts',
  'server/cluster/access/token-record.ts',
  'server/cluster/buckets/bucket-record.ts',
  'server/cluster/buckets/database-buckets.ts',
  'server/data/conditions.ts',
  'server/data/data-request.ts',
  'server/data/key-changes.ts',
  'server/data/list-keys.ts',
  'server/data/quotas.ts',
  'server/data/shared-tables.ts',
  'server/membership/schemas.ts',
  'server/paxos/command.ts',
  'server/quorum/signed-context.ts',
  'server/quorum/write/set-siblings.ts',
  'server/quorum/write/value-limits.ts',
  'server/status/collect/hot-keys.ts',
  'server/status/collect/load-recorder.ts',
  'server/status/collect/slow-requests.ts',
  'server/status/describe-cluster.ts',
  'server/status/schemas.ts',
  'server/watch/stream-request.ts',
  'server/watch/watch-client.ts',
  'storage/counts/count-table.ts',
  'storage/documents/patch.ts',
  'storage/rows/stored-bucket.ts',
  'storage/versions/object-codec.ts',
  'storage/versions/version.ts'
])

test('only the start of the process imports the assembly of the node', () => {
  const others = /^(?!server\/node\/|server\/run-node\.ts$)/
  const isAssembly = (target: string) => target.startsWith('server/node/')
  assert.deepEqual(forbiddenImports(others, isAssembly), [])
})

test('the front ends reach the services of the node only through server/api', () => {
  const isService = (target: string) =>
    (dynamoCore.test(target) || services.test(target)) && !valueFiles.has(target)
  assert.deepEqual(forbiddenImports(frontEnds, isService), [])
})

test('the Dynamo core imports no front end, such as Redis or the dashboard', () => {
  const isFrontEnd = (target: string) => frontEnds.test(target)
  assert.deepEqual(forbiddenImports(dynamoCore, isFrontEnd), [])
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
