/**
 * Unmodified clients and libraries share one cluster with tokens. They all keep working while its first node is killed.
 * The clients that use Sentinel start on that node. `clients/install.sh` installs them.
 */
import assert, { AssertionError } from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { type Address, formatAddress, parseAddress } from '../../../server/config/address.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { rootToken } from '../../processes/harness/root-token.ts'
import { lacksValkey } from './differential/valkey.ts'

interface Setup {
  readonly t: TestContext
  readonly nodes: readonly Address[]
  readonly password: string
}

interface Scenario {
  /** Runs before and after the kill, and must succeed. */
  check(): Promise<unknown>
  /** Runs again and again during the kill. The client may report errors, but no assertion may fail. */
  step(): Promise<unknown>
}

type Start = (setup: Setup) => Scenario | Promise<Scenario>

const installed = join(import.meta.dirname, '../../../node_modules/.cache/redis-clients')
const source = (file: string) => join(import.meta.dirname, 'clients', file)
const lacks = (path: string) =>
  !existsSync(join(installed, path)) && 'NOT TRIED: run test/server/redis/clients/install.sh'

/** The program reads the lines `check` and `step`, and answers `ok` or with its client's error. A failed assertion ends it. */
function program(file: string, ...args: string[]): Start {
  return ({ t, nodes, password }) => {
    const env = { ...process.env, PYTHONPATH: join(installed, 'python') }
    const child = spawn(file, [...args, password, ...nodes.map(formatAddress)], { env })
    t.after(() => child.kill('SIGKILL'))
    child.stdin.on('error', () => {})
    const errors = text(child.stderr)
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
    const ask = (request: string) => async () => {
      child.stdin.write(`${request}\n`)
      const { done, value } = await lines.next()
      if (done) assert.fail(await errors)
      if (value !== 'ok') throw new Error(value)
    }
    return { check: ask('check'), step: ask('step') }
  }
}

const redisCli: Start = ({ nodes, password }) => {
  const cli = async (args: string[], input = '') => {
    const running = promisify(execFile)('redis-cli', [
      '-e',
      '-p',
      String(nodes[1]?.port),
      '-a',
      password,
      '-n',
      '4',
      ...args
    ])
    running.child.stdin?.on('error', () => {}).end(input)
    return (await running).stdout
  }
  return {
    async check() {
      assert.match(
        await cli(['--pipe'], `DEL n\r\n${'INCR n\r\n'.repeat(999)}`),
        /errors: 0, replies: 1000/
      )
      assert.equal(await cli(['--scan']), 'n\n')
    },
    step: async () => assert.equal(await cli(['-3', 'get', 'n']), '999\n')
  }
}

const { scenarios }: { scenarios: Record<string, Start> } = await import(source('node-clients.mjs'))
const clients = [
  ...Object.entries(scenarios).map(([name, start]) => ({
    name,
    start,
    skip: lacks('node_modules/.package-lock.json')
  })),
  ...['redis-py', 'django', 'django-redis'].map((name) => ({
    name,
    start: program('python3', source('python_clients.py'), name),
    skip: lacks('python/django_redis')
  })),
  { name: 'go-redis', start: program(join(installed, 'go-redis')), skip: lacks('go-redis') },
  { name: 'redis-cli', start: redisCli, skip: lacksValkey }
]

/** Runs steps until one succeeds that began after the kill. */
async function stepThrough({ step }: Scenario, isKilled: () => boolean): Promise<void> {
  for (let failures = 0; ; await sleep(10 * failures)) {
    const isLast = isKilled()
    try {
      await step()
      if (isLast) return
    } catch (thrown) {
      if (thrown instanceof AssertionError || ++failures > 100) throw thrown
    }
  }
}

test('clients work before, while and after a node is killed', { concurrency: true }, async (t) => {
  const cluster = await ClusterProcess.start({ servesRedis: true, needsTokens: true })
  t.after(() => cluster.stop())
  const nodes = cluster.nodes.map(({ settings }) => parseAddress(settings.redis ?? ''))
  const runs = clients.map((client) => ({ ...client, checked: Promise.withResolvers<void>() }))
  const allChecked = Promise.all(runs.map(({ checked }) => checked.promise))
  let isKilled = false
  const tests = runs.map(({ name, start, skip, checked }) =>
    t
      .test(name, { skip }, async (own) => {
        const scenario = await start({ t: own, nodes, password: rootToken })
        await scenario.check()
        checked.resolve()
        await allChecked
        await stepThrough(scenario, () => isKilled)
        await scenario.check()
      })
      .finally(checked.resolve)
  )
  await allChecked
  // The kill should meet commands in flight.
  await sleep(500)
  await cluster.node(1).end('SIGKILL')
  await cluster.settled()
  isKilled = true
  await Promise.all(tests)
})
