import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { methods } from '../../../server/peers/requests.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { Link } from '../../simulator/world/sim-network.ts'
import { listPage } from '../../support/list-page.ts'

const small = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }
const large = { ...small, value: Buffer.alloc(300_000) }
const askLoad = { kind: 'askLoad', fromMs: 0, stepSeconds: 10 } as const

async function startCluster(nodes: number) {
  const warnings: string[] = []
  const warn = (_fields: object, message: string) => void warnings.push(message)
  const log = { debug() {}, info() {}, warn, error: warn }
  const cluster = new SimCluster({ seed: 1, nodes, log })
  assert.ok(await cluster.start())
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'c', { type: 'consistent' }))
  await cluster.time.advance(5000)
  warnings.length = 0
  const close = (isChosen = (_link: Link) => true) => {
    for (const link of cluster.network.links.filter(isChosen)) cluster.network.closeLink(link)
  }
  return { cluster, warnings, close }
}

/** Starts a request of each kind. Resolves with the messages of those that fail. */
async function failuresOf(node: Node, key: string): Promise<string[]> {
  const results = await Promise.allSettled([
    node.data.put('b', key, small),
    node.data.put('b', `large ${key}`, large),
    node.data.get('b', key, { r: 'all' }),
    node.data.increment('c', 'count', { by: 1n }),
    node.data.put('c', key, large),
    node.data.get('c', key, {}),
    listPage(node, 'b', { prefix: key, limit: 5, sloppy: false })
  ])
  return results.flatMap((one) =>
    one.status === 'rejected' ? AnnealError.from(one.reason).message : []
  )
}

test('requests in flight survive closed connections, and take effect once', async () => {
  const { cluster, warnings, close } = await startCluster(5)
  const rounds = 30
  const failures: Promise<string[]>[] = []
  for (let round = 0; round < rounds; round++) {
    failures.push(failuresOf(cluster.nodeAt(round % 5), `k${round}`))
    await cluster.time.advance(round / 2)
    close(({ channel }) => channel !== ['small', 'bulk', 'neither'][round % 3])
    await cluster.time.advance(150)
  }
  assert.deepEqual((await cluster.settle(Promise.all(failures))).flat(), [])
  const total = await cluster.settle(cluster.nodeAt(0).data.increment('c', 'count', { by: 1n }))
  assert.equal(total.value, BigInt(rounds + 1))
  assert.doesNotMatch(warnings.join(), /down|slow/)
})

test('a request that is not safe to repeat reaches its peer once', async () => {
  const { cluster, close } = await startCluster(3)
  let arrived = 0
  cluster.network.onReceive = (_from, _to, _message, about) => {
    if (about?.method !== methods.resign || about.sender !== 'client') return
    arrived++
    close()
  }
  const asked = cluster.nodeAt(0).peers.ask('n2', 'small', { kind: 'resign', partition: 0 }, 1000)
  assert.deepEqual(await cluster.settle(asked), { kind: 'noResponse', reason: 'interrupted' })
  assert.equal(arrived, 1)
})

test('a request that waits for a redial keeps the ring epoch in which it was made', async () => {
  const { cluster, close } = await startCluster(3)
  const { peers, cluster: state } = cluster.nodeAt(0)
  close()
  await cluster.time.advance(0.1)
  const { ring } = state
  const { epoch } = ring
  Object.assign(ring, { epoch: 'earlier' })
  const asked = peers.ask('n2', 'small', { kind: 'askProgress', wantsSizes: false }, 1000)
  Object.assign(ring, { epoch })
  const outcome = await cluster.settle(asked)
  assert.equal(outcome.kind === 'failure' && outcome.code, 'epoch')
})

test('a crashed node is down after a few round trips, and no request waits for it', async () => {
  const { cluster } = await startCluster(3)
  const { peers } = cluster.nodeAt(0)
  const asked = peers.ask('n3', 'small', askLoad, 5000)
  cluster.nodes[2]?.crash()
  assert.equal((await cluster.settle(asked, 50)).kind, 'noResponse')
  assert.equal(peers.isUp('n3'), false)
})

for (const [when, isDue] of [
  ['during the handshake', (hasCall: boolean) => !hasCall],
  ['after its first response', (hasCall: boolean) => hasCall]
] as const) {
  test(`a peer that closes each connection ${when} is not dialed in a tight loop`, async () => {
    const { cluster, close } = await startCluster(2)
    const dialed = new Set<Link>()
    const isChosen = (link: Link) => link.dialerNode === 'n1' && link.channel === 'small'
    cluster.network.onReceive = (_from, to, _message, about) => {
      if (to !== 'n1' || !isDue(about?.sender === 'server')) return
      for (const link of cluster.network.links.filter(isChosen)) dialed.add(link)
      close(isChosen)
    }
    close(isChosen)
    await cluster.time.advance(5000)
    assert.ok(dialed.size > 2 && dialed.size <= 101, `${dialed.size} dials`)
  })
}

for (const channel of ['small', 'bulk']) {
  test(`an idle cluster serves within 20 seconds after its ${channel} connections are forgotten`, async () => {
    const { cluster, warnings } = await startCluster(5)
    await cluster.time.advance(40_000)
    const forgotten = cluster.network.links.filter((link) => link.channel === channel)
    for (const link of forgotten) cluster.network.forgetLink(link)
    for (let second = 0; second < 18; second++) {
      void failuresOf(cluster.nodeAt(0), `early${second}`)
      await cluster.time.advance(1000)
    }
    for (let i = 0; i < 5; i++)
      assert.deepEqual(await cluster.settle(failuresOf(cluster.nodeAt(0), `late${i}`)), [])
    if (channel === 'bulk') assert.ok(!warnings.includes('peer is down'))
    const replaced = forgotten.filter(({ dialer }) => dialer.isClosed)
    assert.ok(replaced.length >= 4)
    assert.ok(
      replaced.every(({ acceptor }) => acceptor?.isClosed),
      'the acceptors have closed their ends'
    )
  })
}
