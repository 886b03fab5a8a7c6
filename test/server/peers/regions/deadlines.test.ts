import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noBytes } from '../../../../core/bytes.ts'
import { FarCluster, roundTripMs } from './far-cluster.ts'

test("an atomic call that is forwarded to another region ends at the client's deadline", async () => {
  const cluster = await FarCluster.open({ regions: ['eu', 'eu', 'eu', 'us', 'us', 'us'] })
  cluster.cutOff('us')
  const identity = { id: noBytes, fingerprint: 0, isFirstAttempt: false }
  const call = {
    kind: 'transact',
    bucket: noBytes,
    parts: [],
    notAfterMs: 0,
    arriveByMs: 0,
    ...identity
  } as const
  const asking = cluster.node('n1').peers.ask('n4', 'small', call, 500)
  const ms = await cluster.timed(asking)
  assert.deepEqual(await asking, { kind: 'noResponse', reason: 'timeout' })
  assert.ok(ms < 500 + roundTripMs / 2, `the call took ${ms} ms`)
})
