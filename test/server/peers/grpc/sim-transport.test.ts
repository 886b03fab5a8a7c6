import assert from 'node:assert/strict'
import { SeededRandom } from '../../../simulator/world/seeded-random.ts'
import { SimNetwork } from '../../../simulator/world/sim-network.ts'
import { VirtualTime } from '../../../simulator/world/virtual-time.ts'
import { transportSuite } from './transport-suite.ts'

const waitLimitMs = 60_000

for (const seed of [1, 2]) {
  transportSuite(`simulated transport, seed ${seed}`, async () => {
    const time = new VirtualTime()
    const network = new SimNetwork({ time, random: new SeededRandom(seed) })
    return {
      dialer: network.transportFor('a'),
      acceptor: network.transportFor('b'),
      anyAddress: '10.0.0.2:0',
      deadAddress: '10.0.0.3:9801',
      async run(body) {
        let isSettled = false
        const settled = Promise.allSettled([body]).then(() => {
          isSettled = true
        })
        assert.ok(await time.runUntil(() => isSettled, waitLimitMs), 'the test ends in time')
        await settled
        await body
        await time.advance(waitLimitMs)
        assert.equal(time.pendingCount, 0, 'nothing is left to happen')
      }
    }
  })
}
