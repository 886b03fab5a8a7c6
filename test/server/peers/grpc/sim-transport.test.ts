import assert from 'node:assert/strict'
import { SeededRandom } from '../../../simulator/world/seeded-random.ts'
import { SimNetwork } from '../../../simulator/world/sim-network.ts'
import { VirtualTime } from '../../../simulator/world/virtual-time.ts'
import type { TransportHarness } from './transport-bench.ts'
import { transportSuite } from './transport-suite.ts'

const messageBytesMax = 8 * 1024 * 1024
const waitLimitMs = 60_000

for (const seed of [1, 2, 3]) {
  transportSuite(`simulated transport, seed ${seed}`, async (): Promise<TransportHarness> => {
    const time = new VirtualTime()
    const network = new SimNetwork({ time, random: new SeededRandom(seed), messageBytesMax })
    return {
      dialer: network.transportFor('a'),
      acceptor: network.transportFor('b'),
      anyAddress: '10.0.0.2:0',
      deadAddress: '10.0.0.3:9801',
      messageBytesMax,
      until: async (condition) => {
        assert.ok(await time.runUntil(condition, waitLimitMs), 'the condition holds in time')
      },
      stop: async () => {
        await time.advance(waitLimitMs)
        assert.equal(time.pendingCount, 0, 'nothing is left to happen')
      }
    }
  })
}
