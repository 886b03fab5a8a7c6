import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LoadRecorder } from '../../../../server/status/collect/load-recorder.ts'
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

test('a node that sheds requests is named as overloaded, until some seconds after the last', () => {
  const load = new LoadRecorder()
  let nowMs = 0
  const textsAfter = (served: number, shed: number) => {
    load.observe({ reads: served + shed, writes: 0, errors: shed }, null)
    for (let i = 0; i < shed; i++) load.countShed()
    nowMs += 2000
    load.tick({ nowMs, cpuMs: 0, rowsRepaired: 0, hints: 0, diskUsed: 0 })
    const speed = { syncMs: 1, linkMs: 1, slowNodes: [], slowLinks: [], ...load.current }
    return textsOf({}, { figures: { speed } }, {})
  }
  assert.deepEqual([textsAfter(0, 0), textsAfter(95, 5)], [[], []])
  assert.deepEqual(textsAfter(405, 495), [
    'n2 is overloaded: it has not served 50% of its latest requests'
  ])
  const later = Array.from({ length: 4 }, () => textsAfter(100, 0).length)
  assert.deepEqual(later, [1, 1, 1, 0])
})
