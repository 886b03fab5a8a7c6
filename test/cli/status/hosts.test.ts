import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { RingMember } from '../../../client/index.ts'
import type { FakeNode } from '../../server/status/fake-view.ts'
import { startDescribedCluster } from '../described-cluster.ts'
import { run } from '../fake-terminal.ts'
import { filling, membership, past, plan, runNode } from '../node/fake-membership.ts'

const ids = ['n1', 'n1.2', 'n2', 'n2.2', 'n3', 'n3.2']
const hostOf = (id: string) => id.slice(0, 2)
const down = { isDown: true }

/** Runs `anneal status` for three hosts of two processes. */
async function status(t: TestContext, flaws: Readonly<Record<string, FakeNode>>) {
  const nodes = ids.map((id) => ({ member: { id, host: hostOf(id) }, ...flaws[id] }))
  const node = await startDescribedCluster(t, nodes)
  return (await run(['status', '--node', node.url])).stdout
}

test('status has one line for each host, and says once that a host is down', async (t) => {
  const stdout = await status(t, { n3: down, 'n3.2': down })
  assert.match(
    stdout,
    /: degraded, 3 hosts, 6 members, .*\nHost n3 is down\. Every key still has two/
  )
  assert.match(stdout, /\nn1 +2 +ready +61 s +40 +4\.0 KiB /)
  assert.match(stdout, /\nn3 +0 of 2 +down /)
  assert.match(stdout, /\nproblem: host n3 is down\n {2}restart it if it has stopped or hangs, /)
  assert.doesNotMatch(stdout, /n\d\.\d/)
})

test('status shows no number of keys for a host while one of its processes counts', async (t) => {
  const stdout = await status(t, { 'n1.2': { answer: { keys: { counts: [], live: [] } } } })
  assert.match(stdout, /\nn1 +2 +ready +61 s +- +4\.0 KiB /)
})

test('status names a process only if it differs from its host', async (t) => {
  const low = (diskFreeBytes: number) => ({ figures: { diskFreeBytes } })
  const damaged = { facts: { isDamaged: true } }
  const flaws = { n1: low(2 ** 28), 'n1.2': low(2 ** 29), n2: damaged, 'n2.2': damaged, n3: down }
  const stdout = await status(t, { ...flaws, 'n3.2': damaged })
  assert.match(stdout, /\nn3 +1 of 2 +ready .*\n {2}n3\.1 +down /)
  assert.deepEqual(stdout.match(/^(problem|warning): .*?(down|damaged|MiB)/gm), [
    'problem: process n3.1 of host n3 is down',
    'warning: stored rows of n2 were damaged',
    'warning: stored rows of n3.2 were damaged',
    'warning: the disk of n1 has 256 MiB'
  ])
})

/** The members n1 to n3, and two processes of the host n4. */
function withHost(first: Partial<RingMember>, second = first, more = {}) {
  const { members, ...rest } = membership('normal', more)
  const n4 = members.slice(3).flatMap((one) => [
    { ...one, ...first },
    { ...one, id: 'n4.2', ...second }
  ])
  return { ...rest, members: [...members.slice(0, 3), ...n4] }
}

test('node status and node plan add up the processes of a host', async (t) => {
  const waitingFor = ['n4', 'n4.2'].map((node) => ({
    node,
    name: 'n4',
    partitions: 3,
    reason: 'is busy'
  }))
  const waiting = withHost({ state: 'joining', waiting: true }, undefined, {
    change: { ...filling, waitingFor }
  })
  const { stdout } = await runNode(t, 'status', { membership: [waiting] })
  assert.match(stdout, /\nn4 +2 +waiting to join +up +a +1 +50\.0%\n/)
  assert.match(
    stdout,
    /\nwaiting for n4 in 6 partitions: n4 is busy\n\nto join: `anneal node join n4`/
  )

  const nodes = plan.nodes.flatMap((node) => [node, { ...node, id: 'n4.2' }])
  const moves = plan.moves.flatMap((move) => [move, { ...move, to: 'n4.2' }])
  const planned = await runNode(t, 'plan', { plan: [{ ...plan, nodes, moves }] })
  assert.match(
    planned.stdout,
    /\nn4 +0 -> 2 +a +0 -> 24 +8,000 rows, .*\n\nfrom .*\nn1 +n4 +24 +8,000 /
  )
})

test('a join with --now commits if only some processes of the host are members', async (t) => {
  const before = withHost({}, { state: 'joining', waiting: true })
  const after = withHost({}, {}, { history: [past(1, 'completed')] })
  const script = { membership: [before, after], stage: [{ staged: [] }], plan: [plan] }
  const { stdout } = await runNode(t, 'join n4 --now', {
    ...script,
    commit: [{ layout: 1 }]
  })
  assert.match(
    stdout,
    /committed as layout 1\ndone: layout 1 is settled, with 4 hosts, 5 members\n$/
  )
})
