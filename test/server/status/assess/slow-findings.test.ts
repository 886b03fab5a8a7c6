import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeCluster } from '../../../../server/status/describe-cluster.ts'
import { type FakeNode, fakeView } from '../fake-view.ts'

const overviewOf = (...nodes: FakeNode[]) => describeCluster(fakeView(nodes)).overview
const textsOf = (...nodes: FakeNode[]) => overviewOf(...nodes).findings.map(({ text }) => text)
const slowDisk = 'n3 is slow: its disk takes 700 ms for a sync'

/** A member that treats these nodes as slow. */
function reports(symptom: string, ms: number, ids = ['n3']): FakeNode {
  const slowNodes = ids.map((id) => ({ id, symptom, ms, hangs: false }))
  return { figures: { speed: { syncMs: 1, linkMs: 1, p99Ms: 0, slowNodes, slowLinks: [] } } }
}

test('a slow member degrades the cluster, and no further member may go down', () => {
  const { health, tolerance, nodes } = overviewOf({}, {}, reports('sync', 700))
  assert.equal(health.state, 'degraded')
  assert.equal(health.summary, `all data can be read and written, but ${slowDisk}`)
  assert.equal(tolerance.summary, 'the cluster cannot safely lose another node')
  assert.deepEqual(
    nodes.map(({ slowness }) => slowness !== null),
    [false, false, true]
  )
})

test('the peers name a slow member that has not answered', () => {
  const silent = { member: { answer: null } }
  assert.deepEqual(textsOf(reports('sync', 700), reports('answers', 1000), silent), [slowDisk])
})

test("a member's own figure replaces that of its heartbeats", () => {
  assert.deepEqual(textsOf(reports('sync', 200), {}, reports('sync', 700)), [slowDisk])
})

test('late answers are reported if the member has found no cause', () => {
  assert.deepEqual(textsOf({}, reports('answers', 1000), {}), [
    'n3 is slow: it leaves requests unanswered for more than 1000 ms'
  ])
})

test('a member that is down is not also slow', () => {
  assert.deepEqual(textsOf(reports('sync', 700), {}, { isDown: true }), ['n3 is down'])
})

test('the processes of a host are reported together', () => {
  const second = { member: { id: 'n3.2', host: 'n3' } }
  assert.deepEqual(textsOf(reports('sync', 700, ['n3', 'n3.2']), {}, {}, second), [slowDisk])
})

test('the healthy members are not blamed for pausing their repair', () => {
  const busy = { facts: { repairState: 'paused', repairReason: 'paused: requests are slow' } }
  assert.match(textsOf(busy, busy, {}).join(), /no background repair runs on n1 and n2/)
  assert.deepEqual(textsOf(busy, busy, reports('sync', 700)), [slowDisk])
})
