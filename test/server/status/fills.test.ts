import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeCluster } from '../../../server/status/describe-cluster.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'
import { type FakeNode, fakeView } from './fake-view.ts'
import { describeFrom, wait } from './watched-cluster.ts'

const keys = (count: number) => ({ keys: { counts: Array(4).fill(count), live: [] } })
const source: FakeNode = { answer: keys(1_000_000), facts: { hasHttps: true } }

/** A wiped n3 that has `own` keys in each partition. */
function wiped(convergingPerSecond: number, own = 1000): FakeNode {
  const account = {
    node: 'n3',
    region: '',
    backlog: 0,
    divergingPerSecond: 0,
    lacksHints: false,

    hinted: []
  }
  const figures = { entropy: [{ ...account, convergingPerSecond }] }
  return { facts: { behind: [0, 1, 2, 3] }, answer: keys(own), figures }
}

function notesOn(nodes: readonly FakeNode[]): string {
  const { findings } = describeCluster(fakeView(nodes)).overview
  const notes = findings.filter(({ kind }) => kind === 'repair')
  return notes.map(({ text, advice }) => `${text}: ${advice}`).join('\n')
}

test('a fill of hours gets the command that clones the node', () => {
  assert.match(
    notesOn([source, source, wiped(100)]),
    /^the fill of n3 will take another 11 h.*Stop n3, empty .*`anneal clone --from https:\/\/127.0.0.1:880[12]`/
  )
})

test('no clone is advised if it gains little, is impossible, or would put writes at risk', () => {
  assert.equal(notesOn([source, source, wiped(10_000)]), '')
  assert.equal(notesOn([source, source, wiped(100, 600_000)]), '')
  assert.equal(notesOn([source, { isDown: true }, wiped(100)]), '')
  assert.equal(notesOn([source, { ...source, facts: { unrepaired: 1 } }, wiped(100)]), '')
})

/** Starts a fill, and lets n1 report so many rows that it seems to take hours. Returns what the operator is told. */
async function toldAbout(begin: (cluster: OperatedCluster) => Promise<unknown>) {
  const settings = ['repair.maxBytesPerSecond=20000']
  const cluster = await OperatedCluster.start({ keys: 0, nodes: 4, settings })
  const request = { value: Buffer.alloc(8000), contentType: 'a/b', meta: [] }
  for (let i = 0; i < 100; i++)
    await cluster.sim.settle(cluster.node('n1').data.put('b', `row-${i}`, request))
  await begin(cluster)
  await wait(cluster, 10_000)
  const { trees } = cluster.node('n1')
  trees.keysIn = () => 1_000_000
  const { findings, change } = (await describeFrom(cluster, 'n2')).overview
  return {
    status: findings.map(({ text, advice }) => `${text}: ${advice}`).join('\n'),
    change: change?.waitingFor.map(({ reason }) => reason).join('\n') ?? ''
  }
}

test('a wiped node is told to clone', async () => {
  const { status } = await toldAbout(async (cluster) => {
    await cluster.kill('n3')
    cluster.host('n3').replaceDisk(new Map())
    await cluster.startNodes('n3')
  })
  assert.match(status, /fill of n3 .*`anneal clone --from http:\/\/10.0.0.[12]:8801`/)
})

test('the replacement of a dead node is told to clone', async () => {
  const { status, change } = await toldAbout(async (cluster) => {
    await cluster.kill('n3')
    await cluster.startNodes('n4')
    await cluster.commit({ replace: { n3: 'n4' } }, { force: true })
  })
  assert.match(status, /fill of n4 .*`anneal clone --from http:\/\/10.0.0.[12]:8801`/)
  assert.match(change, /`anneal clone`/)
})

test('a joining node is not told to clone', async () => {
  const { status, change } = await toldAbout(async (cluster) => {
    await cluster.startNodes('n4')
    await cluster.commit({ join: ['n4'] })
  })
  assert.notEqual(change, '')
  assert.doesNotMatch(status + change, /clone/)
})

test('the cluster is healthy only once the replacement of a dead node counts', async () => {
  const cluster = await OperatedCluster.start({ keys: 0, nodes: 4 })
  await cluster.kill('n3')
  await cluster.startNodes('n4')
  await cluster.commit({ replace: { n3: 'n4' } }, { force: true })
  while (cluster.node('n1').cluster.ring.phase !== 'settled') {
    const { health, tolerance } = (await describeFrom(cluster, 'n1')).overview
    if (health.state === 'healthy') assert.match(tolerance.summary, /can lose any one node/)
    await cluster.sim.time.advance(20)
  }
})
