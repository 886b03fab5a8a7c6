import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AnnealError } from '../../../../core/errors.ts'
import type { KeyView } from '../../../../server/data/data-request.ts'
import { keyOf } from '../../../../storage/rows/object-key.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'
import { loaded } from '../../../storage/open-store.ts'

const put = { contentType: 'text/plain', meta: [], value: Buffer.from('x') }
const latencyMs = { minMs: 150, maxMs: 150 }

describe('a conditional write', () => {
  it('shares one timeout between its read and its write', async () => {
    const cluster = new SimCluster({ seed: 1, nodes: 3, latencyMs, diskMs: { min: 0, max: 0 } })
    assert.equal(await cluster.start(), true, 'the cluster gets ready')
    const { data, clock } = cluster.nodeAt(0)
    // A node serves reads once it has heard from its peers.
    await cluster.settle(data.get('b', 'k', {}))
    const states: string[] = []
    const precondition = ({ state }: KeyView) => void states.push(state)
    const write = (timeoutMs: number, given = precondition) =>
      cluster.settle(
        data.put('b', 'k', { ...put, timeoutMs, conditions: {}, onConditionRead: given })
      )
    const startedMs = clock.monotonic()
    // The read and the write each take a round trip of 300 ms.
    await assert.rejects(write(500), { code: 'timeout' })
    assert.ok(clock.monotonic() - startedMs <= 501)
    await write(700)
    assert.deepEqual(states, ['none', 'found'])
    const failed = new AnnealError('precondition_failed', 'no')
    const refuse = () => {
      throw failed
    }
    await assert.rejects(write(700, refuse), failed)
    await assert.rejects(
      cluster.settle(data.delete('b', 'k', { conditions: {}, onConditionRead: refuse })),
      failed
    )
    for (const node of cluster.nodes) await cluster.settle(node.stop())
  })

  it('reports that nothing was stored if its read fails', async () => {
    const cluster = new SimCluster({ seed: 3, nodes: 3 })
    assert.equal(await cluster.start(), true, 'the cluster gets ready')
    const { data, peers } = cluster.nodeAt(0)
    await cluster.settle(data.get('b', 'k', {}))
    const condition = { conditions: {}, timeoutMs: 500 }
    const refused = async (code: string) => {
      const writes = [
        data.put('b', 'k', { ...put, ...condition }),
        data.delete('b', 'k', condition)
      ]
      for (const answer of await cluster.settle(Promise.allSettled(writes))) {
        assert.ok(answer.status === 'rejected')
        assert.deepEqual([answer.reason.code, answer.reason.details.stored], [code, false])
      }
    }
    const others = cluster.nodes.slice(1)
    for (const node of others) node.pause()
    await refused('timeout')
    assert.ok(await cluster.time.runUntil(() => !others.some(({ id }) => peers.isUp(id)), 60_000))
    await refused('quorum_unavailable')
    for (const node of others) node.resume()
    for (const node of cluster.nodes) await cluster.settle(node.stop())
  })

  it('deletes all versions that it read, even if its coordinator lacks them', async () => {
    const settings = ['hints.enabled=false', 'repair.enabled=false', 'readRepair.mode=off']
    const cluster = new SimCluster({ seed: 2, nodes: 3, settings })
    assert.equal(await cluster.start(), true, 'the cluster gets ready')
    const { data, store } = cluster.nodeAt(0)
    await cluster.settle(data.put('b', 'k', { ...put, w: 'all' }))
    const nothing = { next: { versions: [], localActor: null }, result: null }
    const row = keyOf(Buffer.from('b'), Buffer.from('k'))
    await cluster.settle(loaded(store, row, () => store.mutate(row, () => nothing).durable))
    await cluster.settle(data.delete('b', 'k', { conditions: {} }))
    assert.equal((await cluster.settle(data.get('b', 'k', { r: 'all' }))).state, 'deleted')
    for (const node of cluster.nodes) await cluster.settle(node.stop())
  })
})
