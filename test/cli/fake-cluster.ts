import type { TestContext } from 'node:test'
import { sendJson, sendProblem, startFakeNode } from './fake-node.ts'

export interface FakeCluster {
  readonly urls: readonly string[]
}

export interface FakeMember {
  readonly version?: string
  readonly epoch?: string
  /** Ids of members that this one sees as down. */
  readonly doubts?: readonly string[]
  /** Why the member is not ready. */
  readonly reason?: string
  readonly date?: Date
  /** Answers with an error instead of its status. */
  readonly isBroken?: boolean
  /** Lines of /metrics; without them it has none. */
  readonly metrics?: readonly string[]
  /** Overrides for /admin/repair. */
  readonly repair?: {
    readonly background: object
    readonly summary: object
    readonly peers?: readonly object[]
  }
  readonly hints?: readonly object[]
  readonly uptimeSeconds?: number
  /** The member's ring has a single partition, without replicas. */
  readonly homeless?: boolean
  /** How all members list this one. Default: a normal member. */
  readonly place?: { readonly state: string; readonly waiting: boolean }
  /** The running change in /admin/topology. */
  readonly change?: object
}

/** Starts fake members of one cluster. The `absent` ones are unreachable. */
export async function startCluster(
  t: TestContext,
  members: readonly FakeMember[],
  absent: readonly string[] = [],
  absentState = 'normal'
): Promise<FakeCluster> {
  const urls: string[] = []
  const describe = (member: FakeMember) => [
    ...urls.map((url, index) => {
      const id = `n${index + 1}`
      const up = member.doubts?.includes(id) !== true
      const http = url.replace('http://', '')
      const place = members[index]?.place ?? { state: 'normal' }
      return { id, http, peer: `p${index}:1`, zone: `z${index}`, region: '', ...place, up }
    }),
    ...absent.map((http) => ({
      id: 'gone',
      http,
      peer: 'x:1',
      zone: '',
      region: '',
      state: absentState,
      up: false
    })),
    { id: 'old', http: 'x:1', peer: 'x:1', zone: '', region: '', state: 'removed', up: false }
  ]
  for (const [index, member] of members.entries()) {
    const node = await startFakeNode(t, (request, response) => {
      response.setHeader('x-coordinator', `n${index + 1}`)
      if (member.date !== undefined) response.setHeader('date', member.date.toUTCString())
      if (member.isBroken === true) return sendProblem(response, 500, 'internal')
      if (request.url === '/metrics' && member.metrics !== undefined) {
        return response.end(`${member.metrics.join('\n')}\n`)
      }
      if (request.url === '/admin/repair' && member.repair !== undefined) {
        return sendJson(response, 200, { peers: [], ...member.repair, partitions: [] })
      }
      if (request.url === '/admin/hints') return sendJson(response, 200, member.hints ?? [])
      if (request.url === '/admin/topology') {
        const { change = null } = member
        return sendJson(response, 200, { layout: 0, members: [], change, history: [] })
      }
      if (request.url === '/livez') return sendJson(response, 200, {})
      if (request.url === '/admin/ring') {
        return sendJson(response, 200, ringOf(member))
      }
      return sendJson(response, 200, {
        node: {
          id: `n${index + 1}`,
          version: member.version ?? '1.0.0',
          state: member.reason === undefined ? 'ready' : 'starting',
          reason: member.reason ?? null,
          uptimeSeconds: member.uptimeSeconds ?? 61
        },
        cluster: { name: 'c', epoch: member.epoch ?? 'e1', members: describe(member) },
        hints: { count: 4 },
        repair: { state: 'paused', reason: 'by an operator', oldestEqualSeconds: 42, neverEqual: 0 }
      })
    })
    urls.push(node.url)
  }
  return { urls }
}

function ringOf(member: FakeMember) {
  const held = [
    { id: 0, replicas: ['n1', 'n2'], pending: [] },
    { id: 1, replicas: ['n2', 'n1'], pending: ['n3'] },
    { id: 2, replicas: ['n1', 'n2'], pending: [] }
  ]
  const partitions = member.homeless === true ? [{ id: 0, replicas: [], pending: [] }] : held
  return { epoch: 'e1', partitions }
}
