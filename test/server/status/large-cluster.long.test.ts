import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { largeCluster } from './large-cluster.ts'

test('a hundred nodes are asked only on demand, once for all callers, and only for what has changed', async () => {
  const { services, traffic } = largeCluster(100, ['n7'])
  const n1 = services.get('n1') ?? assert.fail()
  assert.equal(n1.describeAlone().health.copiesMissing, 1)
  assert.equal(traffic.requests, 0, 'a scrape asks no peer')
  const [first] = await Promise.all([n1.collect(), n1.collect()])
  assert.equal(traffic.requests, 98)
  traffic.bytes = 0
  while (traffic.requests === 98) {
    await sleep(100)
    assert.deepEqual((await n1.collect()).map, first.map)
  }
  assert.ok(traffic.bytes < 98 * 300, `${traffic.bytes} bytes`)
})
