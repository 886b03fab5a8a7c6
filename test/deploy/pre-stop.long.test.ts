import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { sendJson, startFakeNode } from '../cli/fake-node.ts'
import { membership } from '../cli/node/fake-membership.ts'
import { freePorts } from '../processes/harness/free-ports.ts'
import { ServerProcess } from '../processes/harness/server-process.ts'
import { tryCommand } from './container-command.ts'
import { startKubernetes, statefulSet } from './fake-kubernetes.ts'

const skip = (await tryCommand(['openssl', 'version'])).code !== 0 && 'there is no openssl here'

test('a pod leaves only if its StatefulSet no longer includes it', { skip }, async (t) => {
  const api = await startKubernetes(t)
  const cases: readonly [string, object | number, 'leaves' | 'stays' | 'fails'][] = [
    ['scaled down to its ordinal', statefulSet(4), 'leaves'],
    ['below the first ordinal', statefulSet(3, { ordinals: { start: 5 } }), 'leaves'],
    ['restarted or evicted', statefulSet(5), 'stays'],
    ['restarted with shifted ordinals', statefulSet(3, { ordinals: { start: 2 } }), 'stays'],
    ['scaled to zero', statefulSet(0), 'stays'],
    ['being deleted', statefulSet(3, {}, { deletionTimestamp: '2026-01-01T12:00:00Z' }), 'stays'],
    ['deleted', 404, 'stays'],
    ['forbidden', 403, 'fails']
  ]
  for (const [name, answer, expected] of cases) {
    const node = await startFakeNode(t, (_, response) =>
      sendJson(response, 200, membership('gone'))
    )
    api.answer = answer
    const { code, stderr } = await api.preStop('anneal-4', node.url)
    assert.deepEqual(
      { code, isAsked: node.requests.length > 0 },
      { code: expected === 'fails' ? 1 : 0, isAsked: expected === 'leaves' },
      `${name}: ${stderr}`
    )
  }
})

/** Returns five pods with the settings of the StatefulSet. The first three are the initial members. */
async function createPods(t: TestContext): Promise<ServerProcess[]> {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-pods-'))
  const addresses = (await freePorts(10)).map((port) => `127.0.0.1:${port}`)
  const set = ['cluster.expectedNodes=3', 'cluster.partitions=16', 'cluster.autoJoin=true']
  const pods = addresses.slice(0, 5).map((peer, index) => {
    const id = `anneal-${index}`
    const http = addresses[5 + index] ?? ''
    const seeds = addresses.slice(0, 3)
    return new ServerProcess({ id, data: join(directory, id), http, peer, seeds, set })
  })
  t.after(async () => {
    await Promise.all(pods.map((pod) => pod.end('SIGKILL')))
    await rm(directory, { recursive: true, force: true })
  })
  return pods
}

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
