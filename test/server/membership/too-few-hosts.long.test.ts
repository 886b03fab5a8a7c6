import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { QuorumSpec } from '../../../ring/replication.ts'
import { OperatedCluster } from './operated-cluster.ts'

const unavailable = { code: 'quorum_unavailable' }

/** Returns a strict write and a strict read of one key through n1. */
function requestsTo(cluster: OperatedCluster) {
  const { data } = cluster.node('n1')
  const write = { value: Buffer.from('v'), contentType: 'text/plain', meta: [], sloppy: false }
  return [
    (w: QuorumSpec) => cluster.sim.settle(data.put('b', 'k', { ...write, w })),
    (r: QuorumSpec) => cluster.sim.settle(data.get('b', 'k', { r, sloppy: false }))
  ]
}

test('with four replicas on three hosts, `all` needs each of the three', async () => {
  const settings = ['replication.n=4']
  const cluster = await OperatedCluster.start({ initialMembers: 4, keys: 5, settings })
  await cluster.commit({ leave: ['n4'] }, { force: true })
  await cluster.settled()
  for (const request of requestsTo(cluster)) {
    await request('all')
    await assert.rejects(request(4), unavailable)
  }
  await cluster.kill('n3')
  for (const request of requestsTo(cluster)) {
    await request(2)
    await assert.rejects(request('all'), unavailable)
  }
})

test('`all` needs the third replica as soon as a third host has joined', async () => {
  const cluster = await OperatedCluster.start({ initialMembers: 2, keys: 5 })
  await cluster.startNodes('n3')
  await cluster.commit({ join: ['n3'] })
  await cluster.settled()
  await cluster.assertComplete()
  await cluster.kill('n3')
  for (const request of requestsTo(cluster)) {
    await request('quorum')
    await assert.rejects(request('all'), unavailable)
  }
})
