import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import type { SessionsReport } from '../../../server/api/repair-api.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { rootToken } from '../../processes/harness/root-token.ts'
import { jsonOf } from '../../support/http-request.ts'
import { ask, createToken } from '../http/auth/secured-cluster.ts'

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

test('any node lists the sessions of all, with the keys that the token may read', async () => {
  await repairMissed('secret', 1)
  const seenBy = async (token: string) => {
    const answer = await ask(n2, token, 'GET /admin/cluster/repair/sessions')
    const [first] = jsonOf<{ nodes: { result: SessionsReport }[] }>(answer).nodes
    const { sessions = [], descent } = first?.result ?? {}
    return [sessions[0]?.differences, descent?.trees.length, descent?.keys.map(({ key }) => key)]
  }
  assert.deepEqual(await seenBy(rootToken), [1, 1, ['key-0']])
  const limited = await createToken(n2, 'shop', { buckets: ['shop'] })
  assert.deepEqual(await seenBy(limited), [1, 1, []])
})
