/** A write waits on the node of its client, and the client leaves meanwhile. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealError } from '../../../../core/errors.ts'
import { changeBucket } from '../../../../server/data/change-bucket.ts'
import type { WriteRequest } from '../../../../server/data/data-request.ts'
import type { Node } from '../../../../server/node/node.ts'
import { parseOperations } from '../../../../storage/documents/patch.ts'
import type { BucketType } from '../../../../storage/rows/stored-bucket.ts'
import { versionsInUse } from '../../../simulator/checks/disk-inspection.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'

type Write = (node: Node, request: WriteRequest) => Promise<unknown>

const text = (value: string) => ({ value: Buffer.from(value), contentType: 'text/plain', meta: [] })
const put: Write = ({ data }, request) => data.put('b', 'k', { ...text('7'), ...request })
const remove: Write = ({ data }, request) => data.delete('b', 'k', request)
const increment: Write = ({ data }, request) => data.increment('b', 'k', { by: 1n, ...request })
const operations = parseOperations([{ op: 'increment', path: '/n' }])
const patch: Write = ({ data }, request) => data.patch('b', 'k', { operations, ...request })
const transact: Write = ({ atomic }, request) =>
  atomic.write('b', new Map(['k', 'l'].map((key) => [key, { write: text('7') }])), request)

/** Writes `b/k` once. `first` has coordinated or proposed that write, and `outsider` is no replica of the key. */
async function start(type: BucketType) {
  const cluster = new SimCluster({ seed: 1, nodes: 4, settings: ['storage.rowCacheBytes=0'] })
  assert.ok(await cluster.start())
  const node = cluster.nodeAt(0)
  await cluster.settle(changeBucket(node, 'b', { type }))
  await cluster.time.advance(2000)
  const { coordinator } = await cluster.settle(
    type === 'crdt' ? node.data.patch('b', 'k', { operations }) : node.data.put('b', 'k', text('1'))
  )
  await cluster.time.advance(2000)
  const { id } = node.data.checkKey('b', 'k')
  const first = cluster.nodes.find((one) => one.id === coordinator)?.node ?? assert.fail()
  const outsider = cluster.nodes.find(({ disk }) => versionsInUse(disk, id).length === 0)?.node

  /** Runs the writes while no disk answers a read. Returns their outcomes, and the values of the key afterwards. */
  const stall = async (send: (hasLeft: () => boolean) => Promise<unknown>[]) => {
    let hasLeft = false
    for (const { disk } of cluster.nodes) disk.readStallMs = 400
    const outcomes = send(() => hasLeft).map((writing) =>
      writing.then(
        () => 'written',
        (thrown) => {
          const { code, details } = AnnealError.from(thrown)
          return `${code} ${details['stored'] ?? details['applied']}`
        }
      )
    )
    await cluster.time.advance(100)
    hasLeft = true
    for (const { disk } of cluster.nodes) disk.readStallMs = 0
    await cluster.time.advance(5000)
    const { siblings } = await cluster.settle(node.data.get('b', 'k', { r: 'all' }))
    return [
      ...(await Promise.all(outcomes)),
      ...siblings.map(({ value }) => String(Buffer.from(value ?? [])))
    ]
  }
  return { cluster, first, outsider: outsider ?? assert.fail(), stall }
}

for (const type of ['siblings', 'lww'] as const) {
  test(`a replica and a forwarding node drop an abandoned put or delete in a bucket of type ${type}`, async () => {
    const { first, outsider, stall } = await start(type)
    for (const node of [first, outsider])
      for (const write of [put, remove])
        assert.deepEqual(await stall((hasLeft) => [write(node, { hasLeft })]), [
          'not_ready false',
          '1'
        ])
  })
}

test('an abandoned patch is dropped, and the other patches of its group are applied', async () => {
  const { first, outsider, stall } = await start('crdt')
  assert.deepEqual(
    await stall((hasLeft) => [{}, { hasLeft }, {}, { hasLeft }].map((one) => patch(first, one))),
    ['written', 'not_ready false', 'written', 'not_ready false', '{"n":3}']
  )
  assert.deepEqual(await stall((hasLeft) => [remove(outsider, { hasLeft })]), [
    'not_ready false',
    '{"n":3}'
  ])
})

test('an abandoned command is dropped, and the other commands of its round are applied', async () => {
  const { first, stall } = await start('consistent')
  assert.deepEqual(
    await stall((hasLeft) => [{ hasLeft }, {}].map((one) => increment(first, one))),
    ['not_ready false', 'written', '2']
  )
})

test('an abandoned atomic write does not commit', async () => {
  const { first, outsider, stall } = await start('consistent')
  for (const node of [first, outsider])
    assert.deepEqual(await stall((hasLeft) => [transact(node, { hasLeft })]), [
      'not_ready false',
      '1'
    ])
})

for (const [who, leaves, expected] of [
  ['has left', true, '8'],
  ['still waits', false, '7']
] as const) {
  test(`after a stalled link, a forwarded command whose client ${who} leaves the value ${expected}`, async () => {
    const { cluster, first, outsider } = await start('consistent')
    const others = cluster.nodes.map(({ id }) => id).filter((id) => id !== outsider.id)
    for (const id of others) cluster.network.cutOneWay(outsider.id, id)
    let hasLeft = false
    const old = put(outsider, { hasLeft: () => hasLeft, timeoutMs: 20_000 }).catch(() => {})
    await cluster.time.advance(100)
    hasLeft = leaves
    await cluster.settle(first.data.put('b', 'k', text('8')))
    await cluster.time.advance(1300)
    cluster.network.healAll()
    await cluster.settle(old)
    await cluster.time.advance(2000)
    const { siblings } = await cluster.settle(first.data.get('b', 'k', {}))
    assert.equal(String(Buffer.from(siblings[0]?.value ?? [])), expected)
  })
}
