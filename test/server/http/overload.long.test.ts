import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { Agent } from 'node:http'
import { availableParallelism } from 'node:os'
import { after, before, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import {
  call,
  describe,
  get,
  type KvAnswer,
  problemOf,
  put,
  valuesOf
} from '../../support/kv-client.ts'
import { residentMib } from '../../support/process-memory.ts'

// An idle node, plus seven copies of the bodies that three nodes may hold: the body, the row, the batch, the object,
// the shared request, and one message per peer.
const residentMibMax = 200 + 3 * 32 * 7
const connections = 2000
const overloadMs = 3000
const mebi = 1024 * 1024
/** Exits by itself in case the test is killed. */
const busyLoop = 'for (const end = Date.now() + 300_000; Date.now() < end; );'

let cluster: ClusterProcess

before(async () => {
  // Low enough that one client process exceeds it in a tick, and high enough that retries do not starve admitted
  // requests.
  const limit = 'limits.maxInFlightRequests=256'
  // Peers must keep waiting for a node that is short of CPU time.
  cluster = await ClusterProcess.start({
    set: [limit, 'limits.maxInFlightBytes=32MiB', 'cluster.heartbeatMs=3000']
  })
})

after(() => cluster?.stop())

async function assertMemoryBounded(): Promise<void> {
  for (const { id, pid } of cluster.nodes) {
    const { peak } = await residentMib(pid)
    assert.ok(peak < residentMibMax, `${id} took up to ${Math.round(peak)} MiB`)
  }
}

async function assertRecovered(): Promise<void> {
  for (const { id, url } of cluster.nodes) {
    const path = `/kv/recovered/${randomBytes(6).toString('hex')}`
    const written = await put(url, path, id)
    assert.equal(written.status, 204, describe(written))
    const read = await get(url, path)
    assert.deepEqual(valuesOf(read), [id])
    assert.ok(written.ms + read.ms < 5000, `${id} took ${written.ms} and ${read.ms} ms`)
  }
}

/** Asserts `overloaded` with `Retry-After`. */
function assertIsOverloaded(answer: KvAnswer): void {
  assert.equal(answer.status, 503, describe(answer))
  assert.equal(problemOf(answer)['code'], 'overloaded', describe(answer))
  assert.equal(answer.headers['retry-after'], '1')
}

test('thousands of concurrent clients are served or asked to retry', async (t) => {
  const agent = new Agent({ keepAlive: true, maxSockets: connections })
  const deadline = performance.now() + overloadMs
  const counts = new Map<number, number>()
  const others: KvAnswer[] = []
  const hammer = async (client: number) => {
    // Most clients use one node, to exceed its limit.
    const { url } = cluster.node(client % 8 < 7 ? 1 : 2)
    for (let i = 0; performance.now() < deadline; i++) {
      const path = `/kv/overload/${client % 500}-${i % 10}`
      const isPut = (client + i) % 2 === 0
      const answer = await call(
        url,
        path,
        isPut ? { method: 'PUT', value: path, agent } : { agent }
      )
      counts.set(answer.status, (counts.get(answer.status) ?? 0) + 1)
      if ([200, 204, 300, 404].includes(answer.status)) continue
      others.push(answer)
    }
  }
  await Promise.all(Array.from({ length: connections }, (_, client) => hammer(client)))
  agent.destroy()
  t.diagnostic(`answers by status: ${JSON.stringify(Object.fromEntries(counts))}`)
  for (const answer of others) assertIsOverloaded(answer)
  assert.ok((counts.get(503) ?? 0) > 0, 'no request was refused, so this was no overload')
  assert.ok((counts.get(204) ?? 0) > 100, 'too few writes were accepted')
  await assertRecovered()
  await assertMemoryBounded()
})

test('two hundred values of 1 MiB at once are stored or refused, and none is damaged', async (t) => {
  const agent = new Agent({ maxSockets: 200 })
  const stored = new Map<string, Buffer>()
  const write = async (i: number) => {
    const value = randomBytes(mebi)
    const path = `/kv/large/${i}?timeout=20000`
    const { url } = cluster.node((i % 3) + 1)
    const answer = await call(url, path, { method: 'PUT', value, agent })
    if (answer.status === 204) stored.set(`/kv/large/${i}`, value)
    else if (answer.status !== 504) assertIsOverloaded(answer)
  }
  await Promise.all(Array.from({ length: 200 }, (_, i) => write(i)))
  t.diagnostic(`${stored.size} of 200 were stored`)
  assert.ok(stored.size >= 30, `only ${stored.size} were stored`)
  let node = 1
  for (const [path, value] of stored) {
    const read = await get(cluster.node((node++ % 3) + 1).url, path)
    assert.ok(read.status === 200 && read.body.equals(value), `${path}: ${read.status}`)
  }
  await assertRecovered()
  await assertMemoryBounded()
})

test('a refused client succeeds on retry while other programs occupy the CPUs', async (t) => {
  const agent = new Agent({ maxSockets: 120 })
  const refusals = new Map<string, number>()
  const store = async (client: number) => {
    const value = randomBytes(mebi)
    const { url } = cluster.node((client % 3) + 1)
    // A request waits for memory until its timeout, so only an impatient one is refused.
    for (let timeoutMs = 100; ; timeoutMs = 20_000) {
      const path = `/kv/busy/${client}?timeout=${timeoutMs}`
      const answer = await call(url, path, { method: 'PUT', value, agent })
      if (answer.status === 204) return
      if (answer.status === 504) continue
      assertIsOverloaded(answer)
      const detail = String(problemOf(answer)['detail']).replaceAll(/\d+/g, 'N')
      refusals.set(detail, (refusals.get(detail) ?? 0) + 1)
      await sleep(1000)
    }
  }
  const loops = Array.from({ length: 2 * availableParallelism() }, () =>
    spawn(process.execPath, ['-e', busyLoop], { stdio: 'ignore' })
  )
  try {
    await Promise.all(Array.from({ length: 120 }, (_, client) => store(client)))
  } finally {
    for (const loop of loops) loop.kill('SIGKILL')
    agent.destroy()
  }
  for (const [detail, count] of refusals) t.diagnostic(`${count} x ${detail}`)
  assert.ok(refusals.size > 0, 'no request was refused, so this was no overload')
})
