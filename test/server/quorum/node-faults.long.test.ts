import assert from 'node:assert/strict'
import { after, before, beforeEach, test } from 'node:test'
import { ClusterProcess, membersOf } from '../../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import {
  call,
  describe,
  get,
  type KvAnswer,
  problemOf,
  put,
  valuesOf
} from '../../support/kv-client.ts'

/** A response faster than this did not wait for the request timeout. */
const promptMs = 4500

let cluster: ClusterProcess

before(async () => {
  cluster = await ClusterProcess.start()
})

after(() => cluster?.stop())

// A failed test may have left nodes stopped.
beforeEach(async () => {
  for (const node of cluster.nodes) {
    node.signal('SIGCONT')
    if (!node.isRunning) node.spawn()
  }
  await cluster.settled()
})

/** Runs puts and gets during `meanwhile`. Returns the failed and the slow requests. */
async function underLoad(
  nodes: readonly ServerProcess[],
  prefix: string,
  meanwhile: () => Promise<void>
): Promise<{ failed: string[]; slow: string[]; calls: number }> {
  let isOver = false
  let calls = 0
  const slow: string[] = []
  const failed: string[] = []
  const note = (what: string, answer: KvAnswer, wanted: number) => {
    calls++
    if (answer.status !== wanted) failed.push(`${what}: ${describe(answer)}`)
    if (answer.ms >= promptMs) slow.push(`${what}: ${describe(answer)}`)
  }
  const work = async (worker: number) => {
    for (let i = 0; !isOver; i++) {
      const path = `/kv/${prefix}/${worker}-${i}`
      const writer = nodes[i % nodes.length] ?? nodes[0]
      const reader = nodes[(i + 1) % nodes.length] ?? nodes[0]
      if (writer === undefined || reader === undefined) return
      note(`PUT ${path} on ${writer.id}`, await put(writer.url, path, `${worker}-${i}`), 204)
      note(`GET ${path} on ${reader.id}`, await get(reader.url, path), 200)
    }
  }
  const workers = Array.from({ length: 8 }, (_, worker) => work(worker))
  try {
    await meanwhile()
  } finally {
    isOver = true
    await Promise.all(workers)
  }
  return { failed, slow, calls }
}

/** Resolves once the nodes consider this one down. */
async function seenDown(node: ServerProcess, by: readonly ServerProcess[]): Promise<void> {
  for (const other of by) {
    await other.until(`sees ${node.id} down`, async () => {
      const member = (await membersOf(other)).find(({ id }) => id === node.id)
      return member?.up === false
    })
  }
}

function assertSmooth(load: Awaited<ReturnType<typeof underLoad>>): void {
  assert.deepEqual(load.failed.slice(0, 5), [])
  assert.ok(load.calls > 0)
  assert.deepEqual(load.slow, [])
}

test('killing a node fails no request on the other nodes', async () => {
  const victim = cluster.node(3)
  const others = cluster.others(victim)
  const load = await underLoad(others, 'killed', async () => {
    await victim.end('SIGKILL')
    await seenDown(victim, others)
  })
  assertSmooth(load)
  await victim.start()
  await cluster.settled()
  for (const node of cluster.nodes) {
    const answer = await get(node.url, '/kv/killed/0-0')
    assert.deepEqual(valuesOf(answer), ['0-0'], `${node.id}: ${describe(answer)}`)
  }
})

test('with two of three nodes killed, errors are prompt and name them', async () => {
  const [survivor, ...victims] = cluster.nodes
  assert.ok(survivor !== undefined)
  const path = '/kv/alone/key'
  assert.equal((await put(survivor.url, path, 'before')).status, 204)
  await Promise.all(victims.map((victim) => victim.end('SIGKILL')))
  for (const victim of victims) await seenDown(victim, [survivor])
  const answers = [
    await get(survivor.url, path),
    await put(survivor.url, path, 'refused'),
    await call(survivor.url, path, { method: 'DELETE' })
  ]
  for (const answer of answers) {
    assert.equal(answer.status, 503, describe(answer))
    const { code, needed, answered, asked, detail } = problemOf(answer)
    assert.deepEqual(
      { code, needed, answered, asked },
      {
        code: 'quorum_unavailable',
        needed: 2,
        answered: 1,
        asked: 3
      }
    )
    for (const victim of victims) assert.match(String(detail), new RegExp(`down:.*${victim.id}`))
    assert.ok(answer.ms < promptMs, describe(answer))
  }
  assert.deepEqual(valuesOf(await get(survivor.url, `${path}?r=1`)), ['before'])
  const alone = await put(survivor.url, '/kv/alone/other?w=1', 'one is enough')
  assert.equal(alone.status, 204, describe(alone))

  await Promise.all(victims.map((victim) => victim.start()))
  await cluster.settled()
  for (const node of cluster.nodes) {
    assert.deepEqual(valuesOf(await get(node.url, path)), ['before'])
    assert.deepEqual(valuesOf(await get(node.url, '/kv/alone/other?r=all')), ['one is enough'])
  }
})

test('a paused node is skipped, and takes part again after it resumes', async () => {
  const victim = cluster.node(2)
  const others = cluster.others(victim)
  const load = await underLoad(others, 'hangs', async () => {
    victim.signal('SIGSTOP')
    await seenDown(victim, others)
  })
  assertSmooth(load)
  // It handles these requests first on resuming, and must not mistake its pause for dead peers.
  const waiting = Array.from({ length: 20 }, (_, i) =>
    put(victim.url, `/kv/hangs/waiting-${i}?w=all&sloppy=false`, 'x')
  )
  victim.signal('SIGCONT')
  for (const answer of await Promise.all(waiting)) {
    assert.equal(answer.status, 204, describe(answer))
  }
  await cluster.settled()
  const first = await get(victim.url, '/kv/hangs/0-0')
  assert.deepEqual(valuesOf(first), ['0-0'], describe(first))
  const written = await put(victim.url, '/kv/hangs/after?w=all', 'with all three')
  assert.equal(written.status, 204, describe(written))
})

test('a write abandoned during a pause does not overwrite a later one', async () => {
  const victim = cluster.node(2)
  const [other] = cluster.others(victim)
  assert.ok(other)
  victim.signal('SIGSTOP')
  const url = `${victim.url}/kv/given-up/k`
  const late = fetch(url, { method: 'PUT', body: 'late', signal: AbortSignal.timeout(200) })
  await assert.rejects(late, { name: 'TimeoutError' })
  await seenDown(victim, cluster.others(victim))
  assert.equal((await put(other.url, '/kv/given-up/k', 'newer')).status, 204)
  victim.signal('SIGCONT')
  await cluster.settled()
  assert.deepEqual(valuesOf(await get(other.url, '/kv/given-up/k?r=all')), ['newer'])
})

test('an abandoned batch or bucket change does not overwrite a later one', async () => {
  const victim = cluster.node(2)
  const [other] = cluster.others(victim)
  assert.ok(other)
  const change = (url: string, ttl: number, signal: AbortSignal | null = null) => {
    const headers = { 'content-type': 'application/json' }
    const body = JSON.stringify({ type: 'lww', ttl })
    return fetch(`${url}/buckets/given-up-rest`, { method: 'PUT', headers, body, signal })
  }
  assert.equal((await change(other.url, 3600)).status, 200)
  const path = '/kv/given-up-rest/k'
  const value = Buffer.from('late').toString('base64')
  const operation = { op: 'put', bucket: 'given-up-rest', key: 'k', value }
  const body = JSON.stringify({ ops: Array.from({ length: 1000 }, () => operation) })
  const headers = { 'content-type': 'application/json' }
  const givenUp = new AbortController()
  const { signal } = givenUp
  const batch = fetch(`${victim.url}/kv/batch`, { method: 'POST', headers, body, signal })
  const late = assert.rejects(batch, { name: 'AbortError' })
  while ((await get(other.url, path)).status !== 200);
  victim.signal('SIGSTOP')
  givenUp.abort()
  await late
  const lateChange = change(victim.url, 7200, AbortSignal.timeout(200))
  await assert.rejects(lateChange, { name: 'TimeoutError' })
  await seenDown(victim, cluster.others(victim))
  assert.equal((await change(other.url, 3600)).status, 200)
  assert.equal((await put(other.url, path, 'newer')).status, 204)
  victim.signal('SIGCONT')
  // Leaves enough time to write much of the batch.
  for (let i = 0; i < 20; i++) await get(victim.url, path)
  await cluster.settled()
  assert.deepEqual(valuesOf(await get(other.url, `${path}?r=all`)), ['newer'])
  const properties = await (await fetch(`${other.url}/buckets/given-up-rest`)).text()
  assert.match(properties, /"ttl":3600/)
})

/** Stops the node gracefully, checks its exit, and starts it again. */
async function restart(node: ServerProcess): Promise<void> {
  const from = node.log.length
  const statuses = new Set<number>()
  const watching = (async () => {
    while (node.isRunning) statuses.add(await node.readiness())
  })()
  assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
  await watching
  assert.ok(statuses.has(503), `${node.id} never said 503 while it stopped: ${[...statuses]}`)
  const messages = node.log.slice(from).map(({ msg }) => msg)
  assert.ok(messages.includes('stopping') && messages.at(-1) === 'stopped', node.lastLines())
  await node.start()
  const opened = await node.logged(/storage opened/, from)
  assert.equal(opened['afterCleanStop'], true, JSON.stringify(opened))
}

test('a rolling restart is not noticed by clients that try a second node', async () => {
  let isOver = false
  let calls = 0
  const failed: string[] = []
  const { urls } = cluster
  const retried = async (at: number, path: string, value: string | undefined) => {
    const attempt = (url = '') => (value === undefined ? get(url, path) : put(url, path, value))
    const first = await attempt(urls[at % 3])
    if (first.status !== 0 && first.status !== 503) return [first]
    return [first, await attempt(urls[(at + 1) % 3])]
  }
  const work = async (worker: number) => {
    for (let i = 0; !isOver; i++) {
      const path = `/kv/rolling/${worker}-${i % 100}`
      const answers = [
        ...(await retried(worker + i, path, `${i}`)).slice(-2),
        ...(await retried(worker + i + 1, path, undefined)).slice(-2)
      ]
      calls += 2
      const last = answers.at(-1)
      if (last === undefined || ![200, 300].includes(last.status)) {
        failed.push(answers.map(describe).join(' | '))
      }
    }
  }
  const workers = Array.from({ length: 6 }, (_, worker) => work(worker))
  try {
    for (const node of cluster.nodes) await restart(node)
  } finally {
    isOver = true
    await Promise.all(workers)
  }
  assert.deepEqual(failed.slice(0, 5), [], `${failed.length} of ${calls} failed`)
})
