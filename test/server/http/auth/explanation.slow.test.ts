import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { RepairRunStatus } from '../../../../client/index.ts'
import { ClusterProcess } from '../../../processes/harness/cluster-process.ts'
import { rootToken } from '../../../processes/harness/root-token.ts'
import { jsonOf } from '../../../support/http-request.ts'
import { ask, createToken } from './secured-cluster.ts'

test('the explanation of a repair names only the keys that the token may read', async (t) => {
  const set = ['replication.n=2', 'hints.enabled=false']
  const cluster = await ClusterProcess.start({ nodes: 2, needsTokens: true, set })
  t.after(() => cluster.stop())
  const [n1, n2] = [cluster.node(1), cluster.node(2)]
  const reader = await createToken(n1, 'reader', { buckets: ['own'] })
  for (const node of [n1, n2]) await ask(node, rootToken, 'POST /admin/repair/pause')
  await n2.end('SIGTERM')
  for (const bucket of ['own', 'other']) await ask(n1, rootToken, `PUT /kv/${bucket}/k?w=1`, 1)
  n2.spawn()
  await cluster.settled()

  const { id } = jsonOf(await ask(n1, rootToken, 'POST /admin/repair', { explain: true }))
  const runFor = async (token: string) =>
    jsonOf<RepairRunStatus>(await ask(n1, token, `GET /admin/repair/${id}`))
  await n1.until('has repaired', async () => (await runFor(rootToken)).state === 'done')
  const bucketsFor = async (token: string) =>
    (await runFor(token)).explanation?.keys.map(({ bucket }) => bucket).sort()
  assert.deepEqual(await bucketsFor(rootToken), ['other', 'own'])
  assert.deepEqual(await bucketsFor(reader), ['own'])
})
