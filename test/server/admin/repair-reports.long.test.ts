import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { rootToken } from '../../processes/harness/root-token.ts'

const set = ['replication.n=2', 'hints.enabled=false', 'repair.enabled=false']
const cluster = await ClusterProcess.start({ nodes: 2, needsTokens: true, set })
after(() => cluster.stop())
const [n1, n2] = [cluster.node(1), cluster.node(2)]
const client = new AnnealClient({ nodes: [n1.url], token: rootToken, ringAware: false })

/** Lets n2 miss some writes, and repairs it. */
async function repairMissed(bucket: string, keys: number) {
  await n2.end('SIGTERM')
  for (let i = 0; i < keys; i++) await client.put(bucket, `key-${i}`, '.'.repeat(100), { w: 1 })
  await n2.start()
  await cluster.settled()
  const id = await client.startRepair({ explain: true })
  await n1.until('has repaired', async () => (await client.repairRun(id)).state === 'done')
  return client.repairRun(id)
}

test('the estimate for sending all rows is what a repair of all rows sends', async () => {
  const { rowsSent, dataBytes, explanation } = await repairMissed('shop', 20)
  assert.equal(rowsSent, 20)
  assert.equal(explanation?.everything.bytes, dataBytes)
})
