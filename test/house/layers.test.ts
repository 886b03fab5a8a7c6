import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { cp, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, relative } from 'node:path'
import { after, before, describe, test } from 'node:test'

const root = join(import.meta.dirname, '../..')

/** From the top down. A folder imports only from the layers below its own. */
const layers = [
  ['test'],
  ['bin'],
  ['cli'],
  ['dashboard', 'bench'],
  ['server/http'],
  ['server/node'],
  ['server/topology'],
  ['server/requests'],
  ['server/replica'],
  ['server/peers'],
  ['server/cluster'],
  ['server/process'],
  ['overview'],
  ['api', 'tls'],
  ['config'],
  ['backup'],
  ['wire'],
  ['repair'],
  ['storage', 'ring'],
  ['proto'],
  ['core']
]
const pureLayers = ['core', 'ring', 'storage', 'proto', 'wire', 'repair']
const folders = [...layers.flat(), 'client']

function mayImport(folder: string, target: string): boolean {
  const depthOf = (name: string) => layers.findIndex((layer) => layer.includes(name))
  if (target === 'client') return depthOf(folder) <= depthOf('bench')
  return folder !== 'client' && depthOf(folder) < depthOf(target)
}

const imports = 'lint/style/noRestrictedImports'
const globals = 'lint/style/noRestrictedGlobals'
const properties = 'lint/nursery/noJsRestrictedProperties'

interface Sample {
  readonly path: string
  readonly source: string
  /** The rule that must refuse the sample; null if the sample is allowed. */
  readonly refusedBy: string | null
}

const sampleOf = (
  folder: string,
  name: string,
  source: string,
  refusedBy: string | null
): Sample => ({
  path: `${folder}/${name}.ts`,
  source,
  refusedBy
})

function importSamples(): Sample[] {
  const samples: Sample[] = []
  for (const folder of folders) {
    for (const target of folders.filter((other) => other !== folder)) {
      const rule = mayImport(folder, target) ? null : imports
      const path = `${relative(folder, target)}/target.ts`
      const name = target.replace('/', '-')
      samples.push(
        sampleOf(folder, `import-${name}`, `export { target } from '${path}'\n`, rule),
        sampleOf(
          `${folder}/inner`,
          `type-${name}`,
          `export type { Target } from '../${path}'\n`,
          rule
        ),
        sampleOf(folder, `lazy-${name}`, `export const lazy = () => import('${path}')\n`, rule)
      )
    }
  }
  return samples
}

const inputOutputModules = ['fs', 'fs/promises', 'net', 'http', 'http2', 'tls', 'dns', 'dgram']
  .concat(['child_process', 'worker_threads', 'os', 'process', 'timers', 'timers/promises'])
  .concat(['perf_hooks', 'crypto', 'readline'])
const inputOutputPackages = ['level', '@grpc/grpc-js', 'fastify', 'pino']
const deniedGlobals = ['Date', 'performance', 'setTimeout', 'setInterval', 'setImmediate'].concat([
  'clearTimeout',
  'queueMicrotask',
  'process',
  'fetch',
  'console',
  'crypto',
  'globalThis'
])

function pureLayerSamples(folder: string): Sample[] {
  const fileName = (name: string): string => name.toLowerCase().replace(/[^a-z0-9]+/g, '-')
  return [
    ...inputOutputModules.map((name) =>
      sampleOf(folder, `node-${fileName(name)}`, `export * from 'node:${name}'\n`, imports)
    ),
    ...inputOutputPackages.map((name) =>
      sampleOf(folder, `package-${fileName(name)}`, `export * from '${name}'\n`, imports)
    ),
    ...deniedGlobals.map((name) =>
      sampleOf(folder, `global-${fileName(name)}`, `export const taken = ${name}\n`, globals)
    ),
    sampleOf(folder, 'date-now', 'export const now = () => Date.now()\n', globals),
    sampleOf(folder, 'environment', 'export const home = process.env.HOME\n', globals),
    sampleOf(folder, 'random', 'export const dice = () => Math.random()\n', properties),
    sampleOf(
      folder,
      'random-taken-apart',
      'const { random } = Math\nexport const a = random()\n',
      properties
    ),
    sampleOf(folder, 'abort', 'export const soon = () => AbortSignal.timeout(1)\n', properties),
    sampleOf(folder, 'own', "export { target } from './target.ts'\n", null),
    sampleOf(
      folder,
      'port',
      'export const f = (now: number, max: number) => Math.max(now, max)\n',
      null
    )
  ]
}

const codeSamples: readonly Sample[] = [
  sampleOf(
    'storage/leveldb',
    'level',
    "import { Level } from 'level'\nimport { statfs } from 'node:fs/promises'\nexport const open = [Level, statfs]\n",
    null
  ),
  sampleOf(
    'server/node',
    'clock',
    "export { setTimeout as wait } from 'node:timers/promises'\nexport const now = () => Date.now()\n",
    null
  ),
  sampleOf(
    'server/node',
    'long',
    `export function f(): void {\n${'  f()\n'.repeat(59)}}\n`,
    'lint/complexity/noExcessiveLinesPerFunction'
  ),
  sampleOf('client', 'package', "export * from 'fastify'\n", imports),
  sampleOf('client', 'file-system', "export * from 'node:fs'\n", imports),
  sampleOf('client', 'request', 'export const get = (url: string) => fetch(url)\n', null),
  sampleOf(
    'core',
    'cycle-one',
    "export { two } from './cycle-two.ts'\nexport const one = 1\n",
    'lint/suspicious/noImportCycles'
  ),
  sampleOf(
    'core',
    'cycle-two',
    "export { one } from './cycle-one.ts'\nexport const two = 2\n",
    'lint/suspicious/noImportCycles'
  ),
  sampleOf(
    'server/node',
    'floating',
    'async function work(): Promise<void> {}\nexport function start(): void {\n  work()\n}\n',
    'lint/nursery/noFloatingPromises'
  ),
  sampleOf(
    'server/node',
    'misused',
    'async function ready(): Promise<boolean> {\n  return true\n}\nexport const word = () => (ready() ? 1 : 2)\n',
    'lint/nursery/noMisusedPromises'
  ),
  sampleOf('server/node', 'any', 'export const open: any = 1\n', 'lint/suspicious/noExplicitAny'),
  sampleOf(
    'server/node',
    'non-null',
    'export const f = (a?: string): string => a!\n',
    'lint/style/noNonNullAssertion'
  ),
  sampleOf('server/node', 'default', 'export default 1\n', 'lint/style/noDefaultExport'),
  sampleOf('server/node', 'enum', 'export enum State {\n  Up\n}\n', 'lint/style/noEnum'),
  sampleOf(
    'server/node',
    'parameter',
    'export class A {\n  constructor(readonly b: number) {}\n}\n',
    'lint/style/noParameterProperties'
  ),
  sampleOf(
    'server/node',
    'unused-import',
    "import { target } from './target.ts'\nexport const a = 1\n",
    'lint/correctness/noUnusedImports'
  ),
  sampleOf(
    'server/node',
    'unused-variable',
    'export function f(): void {\n  const a = 1\n}\n',
    'lint/correctness/noUnusedVariables'
  ),
  sampleOf(
    'server/node',
    'type-import',
    "import { Target } from './target.ts'\nexport const f = (a: Target): Target => a\n",
    'lint/style/useImportType'
  ),
  sampleOf(
    'server/node',
    'bare-module',
    "export * from 'fs'\n",
    'lint/style/useNodejsImportProtocol'
  ),
  sampleOf(
    'server/node',
    'CamelCase',
    'export const a = 1\n',
    'lint/style/useFilenamingConvention'
  ),
  sampleOf(
    'server/node',
    'missing-package',
    "export * from 'left-pad'\n",
    'lint/correctness/noUndeclaredDependencies'
  ),
  sampleOf(
    'test',
    'loose-assert',
    "export { ok } from 'node:assert'\n",
    'lint/style/useNodeAssertStrict'
  ),
  sampleOf(
    'test',
    'only',
    "import { test } from 'node:test'\ntest.only('alone', () => {})\n",
    'lint/suspicious/noFocusedTests'
  )
]

const samples = [...importSamples(), ...pureLayers.flatMap(pureLayerSamples), ...codeSamples]

/** Runs the project's own linter configuration over the samples; returns the violated rules, by path. */
async function lint(directory: string): Promise<ReadonlyMap<string, ReadonlySet<string>>> {
  const biome = join(root, 'node_modules/@biomejs/biome/bin/biome')
  const flags = ['lint', '--error-on-warnings', '--reporter=json', '--max-diagnostics=none']
  const stdout = await new Promise<string>((resolve) => {
    // Exit code 1 is expected, because the samples violate rules. The diagnostics are on stdout.
    execFile(
      process.execPath,
      [biome, ...flags],
      { cwd: directory, maxBuffer: 2 ** 26 },
      (_, out) => resolve(out)
    )
  })
  const rules = new Map<string, Set<string>>()
  for (const { category, location } of JSON.parse(stdout).diagnostics) {
    rules.set(location.path, (rules.get(location.path) ?? new Set()).add(category))
  }
  return rules
}

describe('the linter enforces the layers', () => {
  let directory = ''
  let violated: ReadonlyMap<string, ReadonlySet<string>> = new Map()

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'anneal-layers-'))
    for (const name of ['biome.json', 'package.json', '.gitignore']) {
      await cp(join(root, name), join(directory, name))
    }
    const target = 'export const target = 1\nexport interface Target {\n  readonly id: string\n}\n'
    for (const folder of folders) {
      await mkdir(join(directory, folder), { recursive: true })
      await writeFile(join(directory, folder, 'target.ts'), target)
    }
    for (const { path, source } of samples) {
      await mkdir(dirname(join(directory, path)), { recursive: true })
      await writeFile(join(directory, path), source)
    }
    violated = await lint(directory)
  })

  after(() => rm(directory, { recursive: true, force: true }))

  for (const folder of folders) {
    const here = samples.filter((sample) => sample.path.startsWith(`${folder}/`))
    test(`${folder}/: ${here.length} samples are refused or accepted as they should be`, () => {
      const wrong = here.filter(({ path, refusedBy }) => {
        const rules = violated.get(path) ?? new Set()
        return refusedBy === null ? rules.size > 0 : !rules.has(refusedBy)
      })
      assert.deepEqual(wrong, [], 'each of these was judged otherwise than `refusedBy` says')
    })
  }

  test('the files that the samples import are clean themselves', () => {
    for (const folder of folders) assert.ok(!violated.has(`${folder}/target.ts`), folder)
  })
})
