/** Runs the same scenarios against the TypeScript client and both Python clients, on one cluster. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { codeBlocks } from '../docs/code-blocks.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { bearer, rootToken as token } from '../processes/harness/root-token.ts'
import { newAuthority, nodeTexts } from '../server/tls/certificates.ts'
import { send } from '../support/http-request.ts'
import { type Ask, pythonAdapter, typescriptAdapter } from './adapters.ts'
import { fail, frozen } from './faulty-node.ts'
import { lockScenarios } from './lock-scenarios.ts'
import { LossyProxy } from './lossy-proxy.ts'
import { python, skip } from './run-python.ts'
import { has, type Stage, scenarios } from './scenarios.ts'

const root = join(import.meta.dirname, '../..')
const clients = [
  { name: 'TypeScript', ...typescriptAdapter() },
  ...(skip ? [] : ['blocking', 'asyncio']).map((name) => ({
    name: `Python, ${name}`,
    ...pythonAdapter(python, name)
  }))
]
const servers: Server[] = []
let cluster: ClusterProcess
let shared: Omit<Stage, 'ask' | 'bucket'>

async function listen(scheme: string, server: Server): Promise<string> {
  servers.push(server)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}`
}

before(async () => {
  cluster = await ClusterProcess.start({ needsTokens: true })
  const { cert, key, ca } = await nodeTexts(await newAuthority())
  const caFile = join(cluster.directory, 'ca.crt')
  writeFileSync(caFile, ca)
  const secure = { url: await listen('https', createSecureServer({ cert, key }, fail)), caFile }
  shared = {
    url: cluster.node(1).url,
    faulty: await listen('http', createServer(fail)),
    frozen,
    secure
  }
})

after(async () => {
  for (const client of clients) client.stop()
  for (const server of servers) server.close().closeAllConnections()
  await cluster?.stop()
})

for (const [number, [title, scenario]] of Object.entries(scenarios).entries()) {
  for (const [index, { name, ask }] of clients.entries()) {
    test(`${name}: ${title}`, async () => {
      await ask('connect', [...cluster.urls], { token })
      await scenario({ ...shared, ask, bucket: `scenario-${number}-${index}` })
    })
  }
}

for (const [number, [title, scenario]] of Object.entries(lockScenarios).entries()) {
  test(`every client: ${title}`, async (t) => {
    const rival = new AnnealClient({ nodes: cluster.urls, token, timeoutMs: 60_000 })
    await rival.setBucket('lossy', { type: 'consistent' })
    const runs = clients.map(async ({ name, ask }) => {
      const proxy = await LossyProxy.start(shared.url)
      t.after(() => proxy.close())
      await ask('connect', [proxy.url], { token })
      await scenario({ ask, proxy, rival, at: ['lossy', `${number} ${name}`] }).catch((cause) => {
        throw new Error(`${name} has failed`, { cause })
      })
    })
    await Promise.all(runs)
  })
}

test('the code of the Python README runs as written', { skip }, () => {
  const input = codeBlocks(readFileSync(join(root, 'client/python/README.md'), 'utf8'))
    .flatMap(({ lines }) => lines)
    .join('\n')
    .replaceAll(/http:\/\/127\.0\.0\.1:880(\d)/g, (_, number) => cluster.node(Number(number)).url)
  assert.match(input, /assert /)
  runPython(['-'], input)
})

test('the Python recipes run as a program, a second time, and in races', { skip }, () => {
  const recipes = join(root, 'examples/recipes.py')
  runPython([recipes])
  assert.match(
    runPython([join(import.meta.dirname, 'python/recipes.py')], readFileSync(recipes, 'utf8')),
    /fencing token \d+/
  )
})

test('the typed handles of the Python client keep the type, the expiry and later writes', {
  skip
}, () => {
  runPython([join(import.meta.dirname, 'python/handles.py'), cluster.node(1).url])
})

test('the Python client writes several keys at one instant', { skip }, () => {
  runPython([join(import.meta.dirname, 'python/atomic.py'), cluster.node(1).url])
})

test('the Python client refuses wrong arguments, and values that it cannot return', {
  skip
}, () => {
  runPython([join(import.meta.dirname, 'python/arguments.py')])
})

test('the idioms of the Python client hold: siblings, forks, mirrors and repeats', { skip }, () => {
  runPython([join(import.meta.dirname, 'python/idioms.py'), cluster.node(1).url])
})

function runPython(args: readonly string[], input = ''): string {
  const env = { ...process.env, ANNEAL_TOKEN: token, ANNEAL_NODE: cluster.urls.join() }
  const options = { input, env, encoding: 'utf8', timeout: 300_000 } as const
  const { status, stdout, stderr } = spawnSync(python, ['-B', ...args], options)
  assert.deepEqual({ status, stderr }, { status: 0, stderr: '' })
  return stdout
}

test('asyncio: cancelled calls leak nothing, and other loops and forks are refused', {
  skip
}, () => {
  runPython([join(import.meta.dirname, 'python/event_loops.py'), cluster.node(1).url])
})

test('every client passes over a frozen node, and its watch outlasts the time limit', async () => {
  const watches = clients.map(async ({ ask }, index) => {
    const bucket = `frozen-${index}`
    await ask('connect', [`${shared.faulty}/frozen`, `${shared.faulty}/slow_stream`], {
      timeout: 3
    })
    await ask('watch', [bucket])
    has(await ask('next'), { kind: 'synced' })
  })
  await Promise.all(watches)
})

test('every client continues its calls and its watch after its node is killed', async () => {
  const key = 'line\u2028\nbreak'
  const each = (step: (ask: Ask, bucket: string) => Promise<void>) =>
    Promise.all(clients.map(({ ask }, index) => step(ask, `killed-${index}`)))
  await each(async (ask, bucket) => {
    await ask('connect', [...cluster.urls], { token })
    await ask('put', [bucket, key, 'a'], { w: 'all' })
    await ask('watch', [bucket])
    has(await ask('next'), { kind: 'put', key, value: 'a' })
    has(await ask('next'), { kind: 'synced' })
  })
  await cluster.node(1).end('SIGKILL')
  await cluster.settled()
  await each(async (ask, bucket) => {
    has(await ask('append', [bucket, key, 'b']), { value: 'ab' })
    // A new client finds the dead node with a write, which it may send to the next.
    await ask('connect', [...cluster.urls], { token })
    assert.equal((await ask('delete', [bucket, key])).error, undefined)
    // Only a watch that continues from its cursor reports this delete. Other events may repeat.
    let event = await ask('next')
    while (event.kind === 'put' || event.kind === 'synced') event = await ask('next')
    has(event, { kind: 'delete', key })
  })
})

test('a node without a majority stays ready, but fails the probe for load balancers', async () => {
  const n3 = cluster.node(3)
  await cluster.node(1).end('SIGKILL')
  const probe = () => send(n3.url, 'GET', '/readyz?quorum')
  assert.equal((await probe()).status, 200)
  await cluster.node(2).end('SIGKILL')
  await cluster.settled()
  has(await probe(), { status: 503 })
  assert.match((await probe()).text, /\[-\] quorum: .*most replicas are unreachable/)
  assert.equal(await n3.readiness(), 200)
  const bucket = await send(n3.url, 'GET', '/buckets/b', { headers: bearer(token) })
  has(bucket, { status: 200, headers: { 'x-cut-off': 'true' } })
})
