import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { printable, table } from '../../cli/common/format.ts'
import { demoEnvironment, planDemo } from '../../cli/demo/plan.ts'
import { roughDuration, showSize } from '../../core/wording.ts'
import { freePorts } from '../processes/harness/free-ports.ts'
import { program } from '../processes/harness/program.ts'
import { run } from './fake-terminal.ts'

const groups = {
  'Run nodes': 'demo start config init',
  'Read and write keys': 'get put patch delete increment touch ls watch',
  'Manage buckets and data': 'buckets bucket export import backup',
  'Inspect the cluster': 'status doctor slow ring key hints',
  'Maintain the cluster': 'node repair clone recover salvage compact quarantine',
  'Control access': 'token cert',
  Tools: 'bench completion help'
}

interface Ended {
  readonly exitCode: number
  readonly stdout: string
  readonly stderr: string
}

const limits = { timeout: 60_000, killSignal: 'SIGKILL' } as const

function runProcess(file: string, args: readonly string[], env = process.env): Promise<Ended> {
  return new Promise((resolve) => {
    const child = execFile(file, args, { env, ...limits }, (error, stdout, stderr) => {
      const exitCode = error === null ? 0 : typeof error.code === 'number' ? error.code : -1
      resolve({ exitCode, stdout, stderr })
    })
    child.stdin?.end()
  })
}

test('the help lists all commands in groups', async () => {
  const { exitCode, stdout } = await run(['--help'])
  assert.equal(exitCode, 0)
  const listed = stdout.split('\n\n').flatMap((section) => {
    const names = [...section.matchAll(/^ {2}([a-z]+)( [<[]| {2,})/gm)].map((match) => match[1])
    return names.length === 0 ? [] : [[section.split(':')[0], names.join(' ')]]
  })
  assert.deepEqual(listed, Object.entries(groups))
})

test('the program runs as a process, with its version and its exit codes', async () => {
  const version = await runProcess(process.execPath, [program, '--version'])
  const manifest = readFileSync(join(import.meta.dirname, '../../package.json'), 'utf8')
  assert.equal(version.stdout.trim(), JSON.parse(manifest).version)
  assert.equal(version.exitCode, 0)
  assert.equal((await runProcess(process.execPath, [program, 'nonsense'])).exitCode, 2)
  const env = { ...process.env, ANNEAL_REPAIR__INTERVALMS: '1' }
  const start = await runProcess(process.execPath, [program, 'start'], env)
  assert.equal(start.exitCode, 2)
  assert.match(start.stderr, /ANNEAL_REPAIR__INTERVALMS.*did you mean ANNEAL_REPAIR__INTERVAL_MS/)
})

test('a command that talks to a cluster loads no library but Commander, so that it starts fast', async () => {
  const hook = `import { registerHooks } from 'node:module'
    registerHooks({ load: (url, context, next) => (console.error(url), next(url, context)) })`
  const preload = `--import=data:text/javascript,${encodeURIComponent(hook)}`
  // The bundle hides the libraries, but its chunks follow the imports of the sources.
  const main = JSON.stringify(import.meta.resolve('../../cli/main.ts'))
  for (const command of ['get', 'status']) {
    const script = `import(${main}).then(({ main }) => main(['${command}', '--help']))`
    const { stderr } = await runProcess(process.execPath, [preload, '--eval', script])
    const libraries = [...stderr.matchAll(/node_modules\/([^/]+)/g)].map(([, name]) => name)
    assert.deepEqual([...new Set(libraries)], ['commander'], command)
  }
})

test('an unsupported Node.js gets a one-line error', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'anneal-old-node-'))
  t.after(() => rm(folder, { recursive: true }))
  const pretend = join(folder, 'pretend.cjs')
  for (const version of ['12.22.12', '20.20.2', '24.21.0', '26.13.0']) {
    const versions = `{ ...process.versions, node: '${version}' }`
    const define = (name: string, value: string): string =>
      `Object.defineProperty(process, '${name}', { value: ${value} })\n`
    writeFileSync(pretend, define('versions', versions) + define('version', `'v${version}'`))
    const ended = await runProcess(process.execPath, ['--require', pretend, program, 'demo'])
    assert.equal(ended.exitCode, 1)
    assert.equal(ended.stdout, '')
    const line = new RegExp(
      `^anneal: Node\\.js 26\\.14 or a later 26 is needed, this is v${version}; .*npx anneal.*\\n$`
    )
    assert.match(ended.stderr, line)
  }
})

test('the entry point uses only syntax that old Node.js versions parse', () => {
  const source = readFileSync(program, 'utf8')
  assert.doesNotMatch(source, /\?\.|\?\?|^await |^import [^(]|#[a-z]+ in /m)
})

test('demo names the port that is taken and starts nothing', async (t) => {
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.after(() => new Promise((resolve) => server.close(resolve)))
  const address = server.address()
  const port = typeof address === 'object' && address !== null ? address.port : 0
  const peerPort = String(port > 32_768 ? port - 1000 : port + 1000)
  const ports = ['--http-port', String(port), '--peer-port', peerPort]
  const { exitCode, stdout, stderr } = await run(['demo', '--nodes', '1', ...ports])
  assert.deepEqual([exitCode, stdout], [1, ''])
  assert.match(stderr, new RegExp(`127.0.0.1:${port} is in use, needed for HTTP of n1`))
  assert.match(stderr, /--http-port/)
})

test('demo refuses to start if npm consumed an option', async () => {
  // These are `npm start --data=./x` and `npm start --data ./x`. Neither can start a demo, even if the check is broken.
  const impossible = ['--http-port', '65535']
  for (const [args, value] of [
    [impossible, './x'],
    [['./x'], 'true']
  ] as const) {
    const { exitCode, stderr } = await run(['demo', ...args], { env: { npm_config_data: value } })
    assert.equal(exitCode, 2)
    assert.match(stderr, /npm has kept --data for itself; .*: npm start -- --data/)
  }
})

test('demo reports an unusable data directory once and exits', async (t) => {
  const file = join(await mkdtemp(join(tmpdir(), 'anneal-program-')), 'file')
  t.after(() => rm(dirname(file), { recursive: true }))
  writeFileSync(file, '')
  const [http, peer] = await freePorts(2)
  const ports = ['--nodes', '1', '--http-port', String(http), '--peer-port', String(peer)]
  const { exitCode, stderr } = await run(['demo', ...ports, '--data', ''])
  assert.equal(exitCode, 2)
  assert.match(stderr, /--data <dir>.* is invalid\. It takes a directory/)
  // A recursive mkdir under /proc never returns, so a regression must hang a child process and not this one.
  for (const data of [file, ...(existsSync('/proc/self') ? ['/proc/none'] : [])]) {
    const ended = await runProcess(process.execPath, [program, 'demo', '--data', data, ...ports])
    assert.equal(ended.exitCode, 1, ended.stderr)
    assert.match(ended.stderr, /^anneal: cannot store data in .*; choose another .*--data\n$/)
  }
})

test('demo plans nodes that know each other', () => {
  const plans = planDemo({ nodes: 3, httpPort: 8801, peerPort: 9801 }, '/d')
  assert.deepEqual(
    plans.map(({ id }) => id),
    ['n1', 'n2', 'n3']
  )
  const seeds = '127.0.0.1:9801,127.0.0.1:9802,127.0.0.1:9803'
  assert.deepEqual(plans[1], {
    id: 'n2',
    data: join('/d', 'n2'),
    http: '127.0.0.1:8802',
    peer: '127.0.0.1:9802',
    redis: '127.0.0.1:6382',
    seeds,
    zone: 'z2'
  })
  const beside = { nodes: 3, httpPort: 7001, peerPort: 7101 }
  assert.equal(planDemo(beside, '/d')[1]?.redis, undefined)
  assert.equal(planDemo({ ...beside, redisPort: 7201 }, '/d')[1]?.redis, '127.0.0.1:7202')
  assert.throws(
    () => planDemo({ ...beside, redisPort: 7103 }, '/d'),
    /--peer-port and --redis-port/
  )
  const replicas = 'ANNEAL_REPLICATION__N'
  assert.equal(demoEnvironment(3, {})[replicas], undefined)
  assert.equal(demoEnvironment(1, {})[replicas], '1')
  assert.equal(demoEnvironment(1, { [replicas]: '2' })[replicas], '2')
})

test('tables align by visible width, and control characters are escaped', () => {
  const coloured = '\u001b[31mab\u001b[39m'
  assert.equal(
    table(
      ['x', 'y'],
      [
        [coloured, '1'],
        ['abc', '2']
      ]
    ),
    `x    y\n${coloured}   1\nabc  2\n`
  )
  assert.equal(printable('a\u001b\n\u202eb\u00e9'), 'a\\u{1b}\\u{a}\\u{202e}b\u00e9')
  assert.equal(
    [0, 0.25, 59.9, 3661, 90_000].map(roughDuration).join(),
    '0 s,0.3 s,60 s,61 min,25 h'
  )
  assert.equal(
    [0, 1023, 1536, 300 * 1024 ** 2].map(showSize).join(),
    '0 bytes,1023 bytes,1.5 KiB,300 MiB'
  )
})
