import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { sendJson, startFakeNode } from '../cli/fake-node.ts'
import { membership } from '../cli/node/fake-membership.ts'
import type { ServerProcess } from '../processes/harness/server-process.ts'
import { tryCommand } from './container-command.ts'
import { createPods, startKubernetes, statefulSet } from './fake-kubernetes.ts'

const skip = (await tryCommand(['openssl', 'version'])).code !== 0 && 'there is no openssl here'

test('a pod leaves only if its StatefulSet no longer includes it', { skip }, async (t) => {
  const api = await startKubernetes(t)
  const cases: readonly [string, object | number, 'leaves' | 'returns' | 'stays' | 'fails'][] = [
    ['scaled down to its ordinal', statefulSet(4), 'leaves'],
    ['below the first ordinal', statefulSet(3, { ordinals: { start: 5 } }), 'leaves'],
    ['restarted or evicted', statefulSet(5), 'returns'],
    ['restarted with shifted ordinals', statefulSet(3, { ordinals: { start: 2 } }), 'returns'],
    ['scaled to zero', statefulSet(0), 'stays'],
    ['being deleted', statefulSet(3, {}, { deletionTimestamp: '2026-01-01T12:00:00Z' }), 'stays'],
    ['deleted', 404, 'stays'],
    ['forbidden', 403, 'fails']
  ]
  for (const [name, answer, expected] of cases) {
    const node = await startFakeNode(t, (_, response) =>
      sendJson(response, 200, expected === 'returns' ? statusOf(1, []) : membership('gone'))
    )
    api.answer = answer
    const { code, stderr } = await api.preStop('anneal-4', node.url)
    const leaves = node.requests.some(({ url }) => url.startsWith('/admin/topology'))
    assert.deepEqual(
      { code, isAsked: node.requests.length > 0, leaves },
      {
        code: expected === 'fails' ? 1 : 0,
        isAsked: expected === 'leaves' || expected === 'returns',
        leaves: expected === 'leaves'
      },
      `${name}: ${stderr}`
    )
  }
})

/** Returns the status of four pods. The first three form a group, and the changes apply to the pods in their order. */
function statusOf(spare: number, changes: readonly object[], health: object = {}): object {
  const nodes = [0, 1, 2, 3].map((index) => ({
    id: `anneal-${index}`,
    host: `anneal-${index}`,
    state: 'ready',
    slowness: null,
    behind: { rows: 0 },
    downAsSeenBy: [],
    ...changes[index]
  }))
  const ids = nodes.map(({ id }) => id)
  const groups = [
    { members: ids.slice(0, 3), spare },
    { members: ids.slice(3), spare: 0 }
  ]
  const overview = { nodes, findings: [], tolerance: { groups } }
  return {
    node: {},
    cluster: {},
    overview: { ...overview, health: { state: 'degraded', unreadable: 0, ...health } }
  }
}

const down = { state: 'down' }

test('a pod waits only if it serves, and its group needs it', { skip }, async (t) => {
  const api = await startKubernetes(t)
  const behind = { behind: { rows: 9 } }
  const stopping = { aboutToStop: true }
  const cases: readonly [string, object, 'waits' | 'stops'][] = [
    ['a partner is down', statusOf(0, [{}, down]), 'waits'],
    ['a partner is slow', statusOf(0, [{}, { slowness: 'its disk hangs' }]), 'waits'],
    ['a partner is refilled', statusOf(0, [{}, behind], { state: 'recovering' }), 'waits'],
    ['a partner is about to stop', statusOf(1, [{}, stopping], { state: 'healthy' }), 'waits'],
    ['the group can spare both pods', statusOf(2, [{}, stopping], { state: 'healthy' }), 'stops'],
    ['the group has a spare replica', statusOf(1, [{}, down]), 'stops'],
    ['a pod of another group is down', statusOf(0, [{}, {}, {}, down]), 'stops'],
    ['the pod itself is behind', statusOf(0, [behind]), 'stops'],
    ['the pod itself is not ready', statusOf(0, [{ state: 'starting' }, down]), 'stops'],
    ['no key is served', statusOf(0, [{}, down, down], { unreadable: 1 }), 'stops'],
    ['there never is a spare replica', statusOf(0, [{}, behind], { state: 'healthy' }), 'stops']
  ]
  for (const [name, status, expected] of cases) {
    const node = await startFakeNode(t, (_, response) => sendJson(response, 200, status))
    // The StatefulSet is deleted after the first request, which ends a wait.
    api.next.splice(0, Infinity, statefulSet(4))
    const { code, stderr } = await api.preStop('anneal-0', node.url)
    const said =
      expected === 'waits' ? 'pre-stop: anneal-0 waits for anneal-1, to keep the quorum\n' : ''
    assert.deepEqual([code, stderr], [0, said], name)
  }
})

test('a wait outlasts an outage of the API, and ends with an uninstall', { skip }, async (t) => {
  const api = await startKubernetes(t)
  const node = await startFakeNode(t, (_, response) =>
    sendJson(response, 200, statusOf(0, [{}, down]))
  )
  api.next.push(statefulSet(4), 503, 503, 503, 503, 503)
  api.answer = 401
  const { stderr } = await api.preStop('anneal-0', node.url)
  assert.equal(stderr.match(/waits for anneal-1/g)?.length, 2, stderr)
})

test('scaled pods join, leave together and join again, and no key is lost', { skip }, async (t) => {
  const api = await startKubernetes(t)
  const pods = await createPods(t)
  const [initialMembers, added] = [pods.slice(0, 3), pods.slice(3)]
  const [first] = initialMembers
  assert.ok(first !== undefined)
  const client = new AnnealClient({ nodes: [first.url], timeoutMs: 60_000 })
  const settlesWith = (size: number) =>
    first.until(`has ${size} members`, async () => {
      const { members, change } = await client.membership()
      return change === null && members.filter(({ waiting }) => !waiting).length === size
    })
  await Promise.all(initialMembers.map((pod) => pod.start()))
  const keys = Array.from({ length: 100 }, (_, index) => `k${index}`)
  await client.batch(keys.map((key) => ({ op: 'put', bucket: 'b', key, value: key })))

  await Promise.all(added.map((pod) => pod.start()))
  await settlesWith(5)

  api.answer = statefulSet(3)
  await Promise.all(
    added.map(async (pod) => {
      const { code, stdout, stderr } = await api.preStop(pod.id, pod.url)
      await pod.end('SIGTERM')
      assert.equal(code, 0, stderr)
      assert.match(stdout, new RegExp(`${pod.id} has left`))
    })
  )
  await settlesWith(3)

  await added[0]?.start()
  await settlesWith(4)
  const results = await client.batch(keys.map((key) => ({ op: 'get', bucket: 'b', key })))
  assert.deepEqual(new Set(results.map(({ status }) => status)), new Set([200]))
})

test('a pod waits while a real partner is down, and while it is refilled', { skip }, async (t) => {
  const api = await startKubernetes(t)
  const pods = (await createPods(t)).slice(0, 3)
  const [first, second] = pods
  assert.ok(first !== undefined && second !== undefined)
  const slowRepair = ['repair.maxBytesPerSecond=1KiB']
  await Promise.all(pods.map((pod) => pod.start(slowRepair)))
  const client = new AnnealClient({ nodes: [first.url], timeoutMs: 60_000 })
  // A node that has lost its disk does not vote on consistent keys until it is refilled.
  await client.setBucket('b', { type: 'consistent' })
  const value = () => randomBytes(2000).toString('hex')
  await client.batch(
    Array.from({ length: 200 }, (_, key) => ({
      op: 'put',
      bucket: 'b',
      key: `${key}`,
      value: value()
    }))
  )
  const hookSays = async (pod: ServerProcess) => {
    api.next.push(statefulSet(3))
    return (await api.preStop(pod.id, pod.url)).stderr
  }
  await first.until('may stop', async () => (await hookSays(first)) === '')
  // This pod does not stop after its hook, so it takes its announcement back.
  await fetch(`${first.url}/admin/about-to-stop`, { method: 'DELETE' })

  await second.end('SIGKILL')
  assert.match(await hookSays(first), /waits for anneal-1,/)

  await rm(second.settings.data, { recursive: true })
  await second.start(slowRepair)
  assert.match(await hookSays(first), /waits for anneal-1,/)
  assert.equal(await hookSays(second), '')
})
