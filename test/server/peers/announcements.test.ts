import assert from 'node:assert/strict'
import { test } from 'node:test'
import { linkRequestsInFlightMax } from '../../../core/limits.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

test('an announcement on an overloaded link ends only once the peer has it', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  assert.ok(await cluster.start())
  // Pings of the start may still be in transit.
  await cluster.time.advance(500)
  const [sender, receiver] = [cluster.nodeAt(0), cluster.nodeAt(1)]
  const filler = { kind: 'askLoad', fromMs: 0, stepSeconds: 10 } as const
  for (let i = 0; i < linkRequestsInFlightMax; i++) {
    sender.peers.request(receiver.id, 'small', filler, 5000, () => {})
  }
  // The other links must not delay the announcement until the overload is over.
  cluster.network.setLatency(sender.id, receiver.id, { minMs: 100, maxMs: 100 })
  let pings = 0
  const receivePing = receiver.peers.receivePing.bind(receiver.peers)
  receiver.peers.receivePing = (id, ping) => {
    if (id === sender.id) pings++
    receivePing(id, ping)
  }
  const announced = sender.peers.announceCondition().then(() => pings)
  assert.ok((await cluster.settle(announced)) > 0, 'the peer was not told')
})
