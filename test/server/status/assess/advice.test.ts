import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeCluster } from '../../../../server/status/describe-cluster.ts'
import { type FakeNode, fakeView } from '../fake-view.ts'

function adviceOn(subject: RegExp, nodes: readonly FakeNode[]): string {
  const { findings } = describeCluster(fakeView(nodes)).overview
  return findings.find(({ text }) => subject.test(text))?.advice ?? assert.fail('no such finding')
}

function startedAgo(seconds: number, facts: FakeNode['facts'] = {}): FakeNode {
  return { facts: { startedMs: Date.now() - seconds * 1000, ...facts } }
}

test('the advice for a node that is down also suits one that hangs or is cut off', () => {
  const down = { isDown: true }
  assert.match(adviceOn(/^n3 is down$/, [{}, {}, down]), /^restart it .* hangs.* network/)
  assert.match(adviceOn(/are down$/, [{}, down, down]), /^restart them .* hang.* network/)
})

const whileStarting: [RegExp, (seconds: number) => FakeNode[]][] = [
  [/n2 is not ready/, (age) => [{}, startedAgo(age, { unreadiness: 'peers: waiting for n3' }), {}]],
  [/n2 cannot reach n3/, (age) => [{}, startedAgo(age, { down: ['n3'] }), {}]],
  [/n3 cannot reach n2/, (age) => [{}, startedAgo(age), { facts: { down: ['n2'] } }]],
  [/disagree about the ring epoch/, (age) => [{}, startedAgo(age, { epoch: 'e0' }), {}]]
]

for (const [subject, nodes] of whileStarting) {
  test(`"${subject.source}" sends the operator to the log only when the start is long past`, () => {
    assert.match(adviceOn(subject, nodes(3)), /^wait, because n2 has just started/)
    assert.doesNotMatch(adviceOn(subject, nodes(3)), /log/)
    assert.match(adviceOn(subject, nodes(40)), /^check the log/)
  })
}

test('a node that has just started does not blame the peers that have yet to answer it', () => {
  const silent = { member: { answer: null } }
  const adviceAfter = (seconds: number) =>
    adviceOn(/not answered in time/, [startedAgo(seconds), silent, silent])
  assert.match(adviceAfter(1), /^wait, because n1 has just started/)
  assert.match(adviceAfter(40), /^look for a paused/)
})

test('waiting is not advised for a node whose storage has failed, or that was removed', () => {
  const failed = startedAgo(3, { unreadiness: 'storage: an I/O error' })
  const removed = startedAgo(3, { unreadiness: 'membership: removed' })
  for (const node of [failed, { ...removed, member: { state: 'removed' } } as const]) {
    assert.equal(adviceOn(/not ready/, [{}, node, {}]), 'check the log of n2')
  }
})
