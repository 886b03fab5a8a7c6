import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sum } from '../../../core/lists.ts'
import { sendJson } from '../../support/http-request.ts'
import { describe, get, type KvAnswer } from '../../support/kv-client.ts'
import { parseMetrics } from '../../support/parse-metrics.ts'
import { bodyOf, HostProcess } from './host-process.ts'

const processes = 4
const clients = 12
/** The kernel spreads connections at random. With 2000 for each host, 20 % is five standard deviations. */
const keysPerHost = 1000
const keysAroundKill = 150

test('three hosts of four processes share their load evenly, and survive the death of one host', async (t) => {
  const hosts = await HostProcess.prepare(t, 3)
  const [doomed, second, third] = hosts
  assert.ok(doomed && second && third)
  await Promise.all(hosts.map((host) => host.run(processes)))
  for (const host of hosts) await host.waitConnected(processes)
  const created = await sendJson(second.url, 'PUT', '/buckets/strict', { type: 'consistent' })
  assert.ok(created.status < 300, created.text)

  const acknowledged: string[] = []
  const failures: string[] = []
  let keys = 0
  let killing: Promise<void> | undefined
  let isDead = false

  /**
   * A consistent write whose proposer dies under it has an unknown outcome, and says so. Only such a write is sent
   * again, which is safe because its key has no other writer.
   */
  async function write(host: HostProcess, path: string): Promise<KvAnswer> {
    const put = () => host.call(path, { method: 'PUT', value: path })
    const mayBeCutOff = !isDead && path.startsWith('/kv/strict/')
    const answer = await put()
    const isUnknown = answer.status === 503 && answer.body.includes('"applied":"unknown"')
    if (!(mayBeCutOff && isUnknown && killing)) return answer
    await killing
    return put()
  }

  /** Writes a new key whose value is its path, and reads it back. One key in five is consistent. */
  async function writeAndRead(host: HostProcess): Promise<void> {
    const path = `/kv/${keys % 5 === 0 ? 'strict' : 'plain'}/key-${keys++}`
    const written = await write(host, path)
    const isWritten = written.status >= 200 && written.status < 300
    if (isWritten) acknowledged.push(path)
    const last = isWritten ? await host.call(path) : written
    if (last.body.toString() !== path && !(killing && host === doomed))
      failures.push(`${path} through ${host.id}: ${describe(last)}`)
  }

  await times(keysPerHost * hosts.length, (i) => writeAndRead(hosts[i % hosts.length] ?? doomed))
  assert.deepEqual(failures, [])
  assertEven('requests', (await Promise.all(hosts.map(requestsByProcess))).flat())
  assertEven('stored keys', (await Promise.all(hosts.map(keysByProcess))).flat())

  const survivor = (i: number) => (i % 2 === 0 ? second : third)
  await times(2 * keysAroundKill, (i) => {
    if (i === keysAroundKill) killing = doomed.killAll()
    return writeAndRead(killing ? survivor(i) : (hosts[i % hosts.length] ?? doomed))
  })
  await killing
  isDead = true
  await times(keysAroundKill, (i) => writeAndRead(survivor(i)))
  assert.deepEqual(failures, [])

  await times(acknowledged.length, async (i) => {
    const path = acknowledged[i] ?? ''
    const answer = await get(survivor(i).url, path)
    assert.equal(answer.body.toString(), path, describe(answer))
  })
})

/** Runs `step` for each number below `count`, from several clients at once. */
async function times(count: number, step: (i: number) => Promise<void>): Promise<void> {
  let next = 0
  const client = async () => {
    while (next < count) await step(next++)
  }
  await Promise.all(Array.from({ length: clients }, client))
}

function ofEachProcess(host: HostProcess, measure: (url: string) => Promise<number>) {
  return Promise.all(Array.from({ length: processes }, (_, i) => measure(host.urlOf(i + 1))))
}

function requestsByProcess(host: HostProcess): Promise<number[]> {
  return ofEachProcess(host, async (url) => {
    const { samples } = parseMetrics((await get(url, '/metrics')).body.toString())
    const ofKeys = /^anneal_http_responses_total\{.*operation="(get|put)"/
    return sum([...samples].flatMap(([name, value]) => (ofKeys.test(name) ? value : [])))
  })
}

function keysByProcess(host: HostProcess): Promise<number[]> {
  return ofEachProcess(host, async (url) => {
    const trees = bodyOf<{ keys: number }[]>(await get(url, '/admin/trees'))
    return sum(trees.map(({ keys }) => keys))
  })
}

function assertEven(what: string, counts: readonly number[]): void {
  const mean = sum(counts) / counts.length
  const isEven = counts.every((count) => Math.abs(count - mean) <= 0.2 * mean)
  assert.ok(mean > 0 && isEven, `the ${what} of the processes are uneven: ${counts.join(', ')}`)
}
