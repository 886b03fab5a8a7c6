import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../../../processes/harness/server-process.ts'
import {
  describe,
  jsonOf,
  type Received,
  send,
  withContext
} from '../../../support/http-request.ts'

const bucket = '/kv/returned'
/** The expected value of each key that is written while two of its replicas are down. */
const expected = { added: 'new', changed: 'new', deleted: null } as const
type Case = keyof typeof expected
const cases = ['added', 'changed', 'deleted'] as const
const roundsWhenReady = 20
/** Hints are delivered slowly and in partition order, so these delay the ones under test. */
const earlierHints = 120
const earlierValue = 'x'.repeat(4000)

let cluster: ClusterProcess

before(async () => {
  // Only hints repair the replicas.
  const only = ['repair.enabled=false', 'readRepair.mode=off']
  const set = [...only, 'repair.maxBytesPerSecond=8192']
  cluster = await ClusterProcess.start({ nodes: 4, set })
})

after(() => cluster?.stop())

interface Placed {
  readonly partition: number
  readonly replicas: readonly { readonly node: string }[]
}

/** A key for each case, all of the last partition, and its replicas. */
async function keysOfLastPartition() {
  const keys: string[] = []
  let ids: readonly string[] = []
  for (let i = 0; keys.length < cases.length; i++) {
    const answer = await send(cluster.node(1).url, 'GET', `/admin/keys/returned/k${i}`)
    const { partition, replicas } = jsonOf<Placed>(answer)
    if (partition !== 15) continue
    keys.push(`k${i}`)
    ids = replicas.map(({ node }) => node)
  }
  const keyOf = new Map(cases.map((name, i) => [name, keys[i] ?? '']))
  return { keyOf, replicas: cluster.nodes.filter(({ id }) => ids.includes(id)) }
}

/** Overwrites the key, or deletes it if there is no body. */
async function write({ url }: ServerProcess, path: string, body?: string): Promise<Received> {
  const read = await send(url, 'GET', path)
  const headers = read.status === 200 ? withContext(read) : {}
  const answer = await (body === undefined
    ? send(url, 'DELETE', path, { headers })
    : send(url, 'PUT', path, { headers, body }))
  assert.equal(answer.status, 204, describe(answer))
  return answer
}

/** Whether the response is the last acknowledged state or an error that says to retry. */
function isHonest(name: Case, { status, text }: Received): boolean {
  if (status === 503 || status === 504) return true
  const value = expected[name]
  return value === null ? status === 404 : status === 200 && text === value
}

test('returning replicas do not hide writes acknowledged while they were down', async () => {
  const { keyOf, replicas } = await keysOfLastPartition()
  const [last, ...away] = replicas
  const fallback = cluster.nodes.find((node) => !replicas.includes(node))
  assert.ok(last && fallback)
  for (const name of ['changed', 'deleted'] as const) {
    await write(last, `${bucket}/${keyOf.get(name)}`, 'old')
  }
  for (const replica of away) await replica.end('SIGKILL')
  await cluster.settled()
  for (let i = 0; i < earlierHints; i++) {
    await send(last.url, 'PUT', `/kv/earlier/${i}`, { body: earlierValue })
  }
  for (const name of cases) {
    const value = expected[name] ?? undefined
    const answer = await write(last, `${bucket}/${keyOf.get(name)}`, value)
    assert.equal(answer.headers['x-hinted'], '1', describe(answer))
  }
  await last.end('SIGKILL')
  for (const replica of away) replica.spawn()

  const wrong: string[] = []
  let isReady = false
  const watch = async (node: ServerProcess) => {
    for (let left = roundsWhenReady; left > 0; left -= isReady ? 1 : 0) {
      for (const name of cases) {
        // The node may not be listening yet.
        const answer = await send(node.url, 'GET', `${bucket}/${keyOf.get(name)}`).catch(() => null)
        if (answer === null || isHonest(name, answer)) continue
        wrong.push(`${node.id}, ${name}: ${describe(answer)}`)
      }
    }
  }
  const watching = Promise.all(cluster.others(last).map(watch))
  await cluster.settled()
  isReady = true
  await watching
  const waiting = jsonOf<{ count: number }[]>(await send(fallback.url, 'GET', '/admin/hints'))
  assert.ok(waiting.length > 0, 'hints are still waiting')
  assert.deepEqual(wrong, [])
  for (const name of cases) {
    const answer = await send(fallback.url, 'GET', `${bucket}/${keyOf.get(name)}`)
    assert.equal(answer.status, expected[name] === null ? 404 : 200, describe(answer))
  }
})
