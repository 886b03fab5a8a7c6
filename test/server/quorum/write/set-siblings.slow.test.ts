import assert from 'node:assert/strict'
import { before, test } from 'node:test'
import { changeBucket } from '../../../../server/data/change-bucket.ts'
import type { GivenSibling, IfPresent } from '../../../../server/quorum/write/set-siblings.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'

// With five nodes, some nodes coordinate a key themselves and others forward it.
const cluster = new SimCluster({ seed: 1, nodes: 5, settings: ['limits.maxSiblings=3'] })
const nodes = [0, 1, 2, 3, 4]

before(async () => assert.ok(await cluster.start(60_000)))

function sibling(text: string, fields: Partial<GivenSibling> = {}): GivenSibling {
  return { value: Buffer.from(text), contentType: 'text/plain', meta: [], ...fields }
}

function set(path: string, siblings: GivenSibling[], ifPresent: IfPresent = 'replace', node = 0) {
  const [bucket = '', key = ''] = path.split('/')
  return cluster.settle(cluster.nodeAt(node).data.set(bucket, key, { siblings, ifPresent }))
}

async function read(path: string) {
  const [bucket = '', key = ''] = path.split('/')
  const view = await cluster.settle(cluster.nodeAt(1).data.get(bucket, key, { r: 'all' }))
  return view.siblings
    .map(({ value, contentType, meta, expiresAtMs }) => {
      return { value: Buffer.from(value ?? []), contentType, meta, expiresAtMs }
    })
    .sort((a, b) => Buffer.compare(a.value, b.value))
}

const textsOf = async (path: string) => (await read(path)).map(({ value }) => String(value))
const nowMs = () => cluster.nodeAt(0).clock.now()

test('a set gives a key exactly its siblings, however often and through whichever node', async () => {
  const given = [
    sibling('a', { meta: [['by', 'ada']], expiresAtMs: nowMs() + 3_600_001 }),
    sibling('b', { contentType: 'text/html', expiresAtMs: 0 }),
    sibling('c', { meta: [['by', 'bob']], expiresAtMs: nowMs() + 7_200_003 })
  ]
  for (const node of nodes) {
    assert.deepEqual(await set('b/k', given, 'replace', node), {
      outcome: 'written',
      written: 3,
      generation: 0
    })
    assert.deepEqual(await read('b/k'), given)
  }
})

test('keep writes only a key that is new, deleted or expired', async () => {
  await set('b/keep', [sibling('a'), sibling('b')], 'keep')
  assert.equal((await set('b/keep', [sibling('c')], 'keep')).outcome, 'kept')
  assert.deepEqual(await textsOf('b/keep'), ['a', 'b'])
  await cluster.settle(cluster.nodeAt(2).data.delete('b', 'keep', {}))
  await set('b/keep', [sibling('d', { expiresAtMs: nowMs() + 500 })], 'keep')
  assert.deepEqual(await textsOf('b/keep'), ['d'])
  await cluster.time.advance(1000)
  await set('b/keep', [sibling('e')], 'keep')
  assert.deepEqual(await textsOf('b/keep'), ['e'])
})

test('add writes the siblings that the key lacks', async () => {
  await set('b/add', [sibling('a')], 'add')
  assert.equal((await set('b/add', [sibling('a'), sibling('b')], 'add')).written, 1)
  assert.equal((await set('b/add', [sibling('b')], 'add')).outcome, 'kept')
  assert.deepEqual(await textsOf('b/add'), ['a', 'b'])
})

test('a set over the limit of siblings changes nothing', async () => {
  await set('b/full', [sibling('a'), sibling('b')])
  const refused = { code: 'too_many_siblings' }
  await assert.rejects(
    set(
      'b/full',
      [...'cdef'].map((text) => sibling(text))
    ),
    refused
  )
  for (const node of nodes) {
    await assert.rejects(set('b/full', [sibling('c'), sibling('d')], 'add', node), refused)
  }
  assert.deepEqual(await textsOf('b/full'), ['a', 'b'])
})

test('expired siblings are left out, and replace nothing', async () => {
  const expired = sibling('old', { expiresAtMs: nowMs() - 1 })
  assert.equal((await set('b/expired', [expired, sibling('a')])).written, 1)
  assert.equal((await set('b/expired', [expired])).outcome, 'expired')
  assert.deepEqual(await textsOf('b/expired'), ['a'])
})

test("an lww bucket gets the latest sibling, and the bucket's ttl is only a default", async () => {
  const properties = { type: 'lww', ttlSeconds: 60, r: null, w: null } as const
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'lww', properties))
  await set('lww/k', [
    sibling('a', { timeMs: 1 }),
    sibling('b', { timeMs: 3 }),
    sibling('c', { timeMs: 2 })
  ])
  assert.deepEqual(await textsOf('lww/k'), ['b'])
  await set('lww/never', [sibling('a', { expiresAtMs: 0 })])
  await cluster.time.advance(61_000)
  assert.deepEqual([await textsOf('lww/k'), await textsOf('lww/never')], [[], ['a']])
})
