import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import type { LoadPlan } from '../../../../cli/bench/run-load.ts'
import { mergeLatencies } from '../../../../cli/bench/statistics.ts'
import { GeneratorPool, sharePlan } from '../../../bench/generator/pool.ts'
import { StubServer } from '../stub-server.ts'

function planOf(port: number, changes: Partial<LoadPlan> = {}): LoadPlan {
  return {
    urls: [`http://127.0.0.1:${port}`],
    operation: 'put',
    bucket: 'b',
    keys: { kind: 'each', from: 0, to: 300 },
    valueBytes: 10,
    connections: 5,
    timeoutMs: 60_000,
    ...changes
  }
}

test('the shares add up to the plan, and each has a connection', () => {
  const counts = fc.integer({ min: 1, max: 100 })
  fc.assert(
    fc.property(counts, counts, counts, (connections, keyCount, threads) => {
      const keys = { kind: 'each', from: 0, to: keyCount } as const
      let nextConnection = 0
      let nextKey = 0
      for (const share of sharePlan(planOf(1, { connections, keys }), threads)) {
        assert.equal(share.firstConnection, nextConnection)
        assert.ok(share.connections > 0)
        nextConnection += share.connections
        assert.ok(share.keys.kind === 'each' && share.keys.from === nextKey)
        nextKey = share.keys.to
      }
      assert.deepEqual([nextConnection, nextKey], [connections, keyCount])
    })
  )
})

test('the counts of several threads add up to those of the server', async () => {
  const stub = new StubServer()
  await stub.listen()
  const pool = new GeneratorPool(2, new AbortController().signal)
  try {
    stub.intercept = (_request, response, count) => {
      if (count % 10 === 0) response.writeHead(503, { 'content-length': 0 }).end()
      return response.headersSent
    }
    for (let run = 1; run <= 2; run++) {
      const result = await pool.run(planOf(stub.port))
      assert.equal(mergeLatencies(result.sections).count, 270)
      assert.deepEqual(result.errors, { 503: 30 })
      assert.equal(stub.count('PUT'), 300 * run)
    }
    assert.equal(stub.pathsBySocket.size, 10)
  } finally {
    await pool.stop()
    await stub.close()
  }
})

test('an aborted run rejects, and the pool still stops', async () => {
  const stub = new StubServer()
  await stub.listen()
  const abort = new AbortController()
  const pool = new GeneratorPool(1, abort.signal)
  try {
    const reason = new Error('enough')
    stub.intercept = () => {
      abort.abort(reason)
      return true
    }
    await assert.rejects(pool.run(planOf(stub.port)), { cause: reason })
  } finally {
    await pool.stop()
    await stub.close()
  }
  await assert.rejects(pool.run(planOf(1)), /not running/)
})
