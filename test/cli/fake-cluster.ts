import type { TestContext } from 'node:test'
import { sendJson, startFakeNode } from './fake-node.ts'

export interface FakeCluster {
  readonly urls: readonly string[]
  /** The repairs that were requested, in order, with the id of the member. */
  readonly repairs: readonly object[]
}

export interface FakeMember {
  /** Ids of members that this one sees as down. */
  readonly doubts?: readonly string[]
}

/** Starts fake members of one cluster. The `absent` ones are unreachable. */
export async function startCluster(
  t: TestContext,
  members: readonly FakeMember[],
  absent: readonly string[] = [],
  absentState = 'normal',
  ring = usualRing
): Promise<FakeCluster> {
  const urls: string[] = []
  const repairs: object[] = []
  const describe = (member: FakeMember) => [
    ...urls.map((url, index) => {
      const id = `n${index + 1}`
      const up = member.doubts?.includes(id) !== true
      const http = url.replace('http://', '')
      const place = { state: 'normal' }
      return { id, http, peer: `p${index}:1`, zone: `z${index}`, region: '', ...place, up }
    }),
    ...absent.map((http) => ({
      id: 'gone',
      http,
      peer: 'x:1',
      zone: '',
      region: '',
      state: absentState,
      waiting: absentState === 'joining',
      up: false
    })),
    { id: 'old', http: 'x:1', peer: 'x:1', zone: '', region: '', state: 'removed', up: false }
  ]
  for (const [index, member] of members.entries()) {
    const node = await startFakeNode(t, (request, response) => {
      response.setHeader('x-coordinator', `n${index + 1}`)
      if (request.url === '/admin/hints') return sendJson(response, 200, [])
      if (request.url === '/admin/repair/resume')
        return sendJson(response, 200, { state: 'running', reason: null })
      if (request.url === '/admin/repair') {
        repairs.push({ node: `n${index + 1}`, ...JSON.parse(request.body) })
        return sendJson(response, 202, { id: 'r1' })
      }
      if (request.url === '/admin/repair/r1')
        return sendJson(response, 200, { id: 'r1', state: 'done', partitions: {}, skipped: [] })
      if (request.url === '/livez') return sendJson(response, 200, {})
      if (request.url === '/admin/ring') {
        return sendJson(response, 200, ring)
      }
      return sendJson(response, 200, {
        node: {
          id: `n${index + 1}`,
          version: '1.0.0',
          state: 'ready',
          reason: null,
          uptimeSeconds: 61
        },
        cluster: { name: 'c', epoch: 'e1', members: describe(member) },
        hints: { count: 4 },
        repair: { state: 'paused', reason: 'by an operator', oldestEqualSeconds: 42, neverEqual: 0 }
      })
    })
    urls.push(node.url)
  }
  return { urls, repairs }
}

const usualRing = {
  epoch: 'e1',
  partitions: [
    { id: 0, replicas: ['n1', 'n2'], pending: [] },
    { id: 1, replicas: ['n2', 'n1'], pending: ['n3'] },
    { id: 2, replicas: ['n1', 'n2'], pending: [] }
  ]
}
