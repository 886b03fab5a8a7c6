import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeCluster } from '../../../server/status/describe-cluster.ts'
import { type FakeNode, fakeView } from './fake-view.ts'

const nowMs = Date.now()
const partitions = [0, 1, 2, 3]
const anHourAgo = nowMs - 3_600_000
const pair = (peer: string, equalMs: number, differsMs = 0) => ({
  ...{ peer, partitions, reason: '', missed: [] },
  equalMs: partitions.map(() => equalMs),
  differsMs: partitions.map(() => differsMs)
})
const account = { region: '', divergingPerSecond: 0, lacksHints: false, hints: 0, hinted: [] }
const repairOf = (peer: string, receiver: string, differing: number[]) => ({
  ...{ id: '', kind: 'background', peers: [peer], startedMs: 1, progress: 0.1, reason: '' },
  ...{ partitionsDone: 0, partitionsTotal: 4, etaSeconds: 0, rowsRead: 0, differences: 9 },
  ...{ rows: 0, bytes: 0, sessions: [{ peer, differing, copied: [], receiver }] }
})

/** Describes three nodes with equal numbers of keys, of which n3 has been away for an hour. */
function nodesAfterOutage({ answer, figures = {} }: FakeNode, differsMs = 0) {
  const ledgerWith = (peer: string, differs: number) => ({
    ledger: { peers: [pair(peer, nowMs - 1000), pair('n3', anHourAgo, differs)] }
  })
  return describeCluster(
    fakeView([
      { figures, answer: { ...ledgerWith('n2', differsMs), ...answer } },
      { answer: ledgerWith('n1', 0) },
      { verifiedSeconds: 3600 }
    ])
  ).overview.nodes
}

const namesBehind = (nodes: ReturnType<typeof nodesAfterOutage>) =>
  nodes.filter(({ behind }) => behind.rows || behind.partitions).map(({ id }) => id)

test('a session that has moved no row yet blames only the node that was away', () => {
  const answer = { repairs: [repairOf('n3', '', partitions)] }
  assert.deepEqual(namesBehind(nodesAfterOutage({ answer })), ['n3'])
})

test('so does a session whose first row is a write in transit in the other direction', () => {
  const answer = { repairs: [repairOf('n3', 'n1', partitions)] }
  const figures = { entropy: [{ ...account, node: 'n1', backlog: 500, convergingPerSecond: 0 }] }
  assert.deepEqual(namesBehind(nodesAfterOutage({ answer, figures })), ['n3'])
})

test('so does a session that has left a difference, while its initiator repairs with another node', () => {
  const answer = { repairs: [repairOf('n2', '', [])] }
  assert.deepEqual(namesBehind(nodesAfterOutage({ answer }, nowMs - 5000)), ['n3'])
})

test('a slow beginning is not extrapolated to many times its length', () => {
  const secondsLeft = (convergingPerSecond: number, measuredSeconds: number) => {
    const entropy = [{ ...account, node: 'n3', backlog: 600, convergingPerSecond, measuredSeconds }]
    const answer = { repairs: [repairOf('n3', 'n3', partitions)] }
    return nodesAfterOutage({ answer, figures: { entropy } })[2]?.behind.etaSeconds
  }
  assert.equal(secondsLeft(2, 8), null)
  assert.equal(secondsLeft(10, 8), 60)
  assert.equal(secondsLeft(0.5, 30), 1200)
})
