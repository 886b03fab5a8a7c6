import type { TestContext } from 'node:test'
import type {
  ChangePlan,
  ChangeStep,
  MembershipStatus,
  PastChange,
  RingMember,
  RunningChange
} from '../../../client/index.ts'
import { sendJson, startFakeNode } from '../fake-node.ts'
import { run, type Surroundings } from '../fake-terminal.ts'

export const joinN4: readonly ChangeStep[] = [{ action: 'join', node: 'n4' }]
const started = '2026-01-01T12:00:00.000Z'

export const filling: RunningChange = {
  changes: joinN4,
  started,
  phase: 'filling',
  partitions: { done: 3, total: 12, waiting: [] },
  rowsMoved: 1000,
  bytesMoved: 2048,
  progress: 0.15,
  etaSeconds: 90,
  waitingFor: []
}

export const plan: ChangePlan = {
  digest: 'd1',
  changes: joinN4,
  removed: [],
  reasons: ['12 partitions: a new group takes its share'],
  moves: [{ from: 'n1', to: 'n4', partitions: 12, rows: 4000, bytes: 8192 }],
  nodes: [
    {
      id: 'n4',
      host: 'n4',
      zone: 'a',
      partitionsBefore: 0,
      partitionsAfter: 12,
      rowsIn: 4000,
      bytesIn: 8192,
      rowsOut: 0,
      bytesOut: 0,
      freeBytes: 2 ** 30
    }
  ],
  partitions: [{ id: 0, before: ['n1'], after: ['n4'] }],
  etaSeconds: 120,
  warnings: [],
  notes: []
}

export function past(layout: number, outcome: PastChange['outcome'], changes = joinN4): PastChange {
  const finished = outcome === 'running' ? null : '2026-01-01T12:01:05.000Z'
  return { layout, changes, started, finished, rowsMoved: 7, bytesMoved: 70, outcome }
}

/** Returns a membership of n1 to n3, and of n4 in this state. */
export function membership(
  n4: RingMember['state'] | 'waiting' | 'gone',
  more: Partial<MembershipStatus> = {}
): MembershipStatus {
  const member = (id: string, state: RingMember['state'], waiting = false) => {
    return { id, host: id, state, waiting, up: true, zone: 'a', region: '', weight: 1, share: 0.25 }
  }
  const members = ['n1', 'n2', 'n3'].map((id) => member(id, 'normal'))
  if (n4 === 'waiting') members.push(member('n4', 'joining', true))
  else if (n4 !== 'gone') members.push(member('n4', n4))
  const layout = more.history?.at(-1)?.layout ?? 0
  return {
    layout,
    state: 'settled',
    replicas: 3,
    regions: { '': 3 },
    members,
    staged: [],
    change: null,
    history: [],
    ...more
  }
}

export function problem(status: number, code: string, more: object = {}): object {
  return { status, code, title: code, detail: `this is ${code}`, ...more }
}

/** The answers of each route, in order; the last one repeats. Null drops the connection. */
type Script = Partial<
  Record<'membership' | 'stage' | 'plan' | 'commit' | 'cancel', readonly (object | null)[]>
>

/** Runs `anneal node` against a node that follows the script. `writes` lists the requests other than GET. */
export async function runNode(
  t: TestContext,
  line: string,
  script: Script,
  around: Surroundings = {}
) {
  const defaults = { stage: [{ staged: joinN4 }], plan: [plan], commit: [{ layout: 1 }] }
  const answers = new Map(
    Object.entries({ ...defaults, ...script }).map(([route, list]) => [route, [...list]])
  )
  const routeOf = (url: string) => url.replace(/^\/admin\/topology\/?/, '') || 'membership'
  const node = await startFakeNode(t, ({ url }, response) => {
    const list = answers.get(routeOf(url)) ?? []
    const answer = list.length > 1 ? list.shift() : list[0]
    if (!answer) return void response.destroy()
    sendJson(response, 'status' in answer ? Number(answer.status) : 200, answer)
  })
  const outcome = await run(['node', ...line.split(' ')], {
    ...around,
    env: { ANNEAL_NODE: node.url }
  })
  const writes = node.requests
    .filter(({ method }) => method !== 'GET')
    .map(({ method, url, body }) => `${method} ${routeOf(url)} ${body}`.trim())
  return { ...outcome, writes }
}
