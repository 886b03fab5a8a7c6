import assert from 'node:assert/strict'
import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { Level } from 'level'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../processes/harness/server-process.ts'
import { jsonOf, send, sendJson } from '../support/http-request.ts'
import { read, treesOf } from '../support/repair-calls.ts'

const keys = Array.from({ length: 120 }, (_, i) => `k${i}`)
const healSeconds = 40
let cluster: ClusterProcess

before(async () => {
  cluster = await ClusterProcess.start({
    partitions: 64,
    set: ['hints.enabled=false', 'repair.intervalMs=1000', 'tombstones.graceMs=1000']
  })
})

after(() => cluster?.stop())

/** Deletes all object rows of a stopped node and returns their number. */
async function removeRows(node: ServerProcess): Promise<number> {
  const buffers = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const
  const level = new Level<Buffer, Buffer>(join(node.settings.data, 'db'), buffers)
  const objects = { gte: Buffer.from('o'), lt: Buffer.from('p') }
  const rows = await level.keys(objects).all()
  await level.clear(objects)
  await level.close()
  return rows.length
}

test('the third node restores rows that two crashed nodes have lost', async () => {
  const [n1, n2, n3] = [cluster.node(1), cluster.node(2), cluster.node(3)]
  const ops = keys.map((key) => ({ op: 'put', bucket: 'b', key, value: 'dmFsdWU=' }))
  const { results } = jsonOf<{ results: { status: number }[] }>(
    await sendJson(n3.url, 'POST', '/kv/batch?w=all', { ops })
  )
  for (const { status } of results) assert.equal(status, 204)
  // A missing version can be mistaken for a deleted one only after it is proven.
  const isProven = async (node: ServerProcess) =>
    (await read<{ watermarks: { lagging: number } }>(node, '/admin/repair')).watermarks.lagging ===
    0
  for (const node of cluster.nodes) await node.until('has proofs', () => isProven(node))

  for (const node of [n1, n2]) await node.end('SIGKILL')
  for (const node of [n1, n2]) assert.equal(await removeRows(node), keys.length)
  for (const node of [n1, n2]) node.spawn()
  await cluster.settled()

  const rowsOf = async (node: ServerProcess) =>
    (await treesOf(node)).reduce((sum, tree) => sum + tree.keys, 0)
  for (const node of [n1, n2]) {
    const isWhole = async () => (await rowsOf(node)) === keys.length
    await node.until('has all rows again', isWhole, healSeconds)
  }
  assert.deepEqual(await read(n3, '/admin/quarantine'), [])
  for (const key of keys) assert.equal((await send(n1.url, 'GET', `/kv/b/${key}`)).text, 'value')
})

/** Flips a bit in every object row of a stopped node. */
async function damageRows(node: ServerProcess): Promise<void> {
  const buffers = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const
  const level = new Level<Buffer, Buffer>(join(node.settings.data, 'db'), buffers)
  for await (const [key, row] of level.iterator({ gte: Buffer.from('o'), lt: Buffer.from('p') })) {
    row.writeUInt8(row.readUInt8(row.length - 1) ^ 1, row.length - 1)
    await level.put(key, row)
  }
  await level.close()
}

test('an old disk resurrects no value while another node is damaged', async () => {
  const [n1, n2, n3] = [cluster.node(1), cluster.node(2), cluster.node(3)]
  const rowsOf = async (node: ServerProcess) =>
    (await treesOf(node)).reduce((sum, tree) => sum + tree.keys, 0)
  const all = async (op: object) => {
    const ops = keys.map((key) => ({ ...op, bucket: 'deleted', key }))
    await sendJson(n3.url, 'POST', '/kv/batch?w=all', { ops })
  }
  const kept = await rowsOf(n3)
  await all({ op: 'put', value: 'dmFsdWU=' })
  const copy = join(cluster.directory, 'copy')
  await n1.end('SIGTERM')
  await cp(n1.settings.data, copy, { recursive: true })
  await n1.start()
  await cluster.settled()
  await all({ op: 'delete' })
  for (const node of cluster.nodes) {
    const isForgotten = async () => (await rowsOf(node)) === kept
    await node.until('has collected the tombstones', isForgotten, healSeconds)
  }

  for (const node of [n1, n2]) await node.end('SIGTERM')
  await rm(n1.settings.data, { recursive: true })
  await cp(copy, n1.settings.data, { recursive: true })
  await damageRows(n2)
  for (const node of [n1, n2]) node.spawn()
  await cluster.settled()
  for (const node of cluster.nodes) {
    const isWhole = async () => (await rowsOf(node)) === kept
    await node.until('holds the undeleted keys', isWhole, healSeconds)
  }
  // The proof follows shortly after the rows.
  const readsAll = async () => {
    const answers = keys.map((key) => send(n1.url, 'GET', `/kv/b/${key}`))
    return (await Promise.all(answers)).every(({ status }) => status !== 503)
  }
  await n1.until('answers reads', readsAll, healSeconds)
  for (const key of keys) {
    assert.equal((await send(n1.url, 'GET', `/kv/deleted/${key}`)).status, 404)
    assert.equal((await send(n1.url, 'GET', `/kv/b/${key}`)).text, 'value')
  }
})
