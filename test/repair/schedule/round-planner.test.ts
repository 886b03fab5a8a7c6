import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Ledger } from '../../../repair/schedule/ledger.ts'
import { RoundPlanner } from '../../../repair/schedule/round-planner.ts'
import { withoutRegions } from '../../../ring/replication.ts'
import { foundedRing, memberOf } from '../../ring/arbitraries.ts'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'
import { silentLog } from '../../support/silent-log.ts'
import { healthOf } from '../health-of.ts'
import { doneOutcome } from './outcomes.ts'

const intervalMs = 10_000
const partitions = [0, 1, 2, 3, 4, 5, 6, 7]

describe('the rounds between two regions', () => {
  it('compare a pair that is not the delegates again, until a crashed node has its proof', async () => {
    const time = new VirtualTime()
    const members = ['eu1', 'eu2', 'us1', 'us2'].map((id) => memberOf(id))
    const ring = foundedRing(members, {
      partitions: partitions.length,
      replication: withoutRegions(4)
    })
    const ledger = new Ledger({ readMeta: () => null, writeMeta: async () => {} }, silentLog)
    let hasProof = false
    const planner = new RoundPlanner(
      {
        selfId: 'eu1',
        intervalMs,
        clock: time.clock,
        ring: () => ring,
        health: healthOf(),
        hasRoom: () => true,
        isBehind: () => false,
        isPeerRepairing: () => false,
        hintsDelivered: () => 0,
        upForMs: () => time.nowMs,
        countedRegionOf: (id) => id.slice(0, 2),
        changesIn: () => 0,
        trees: { changes: 0 },
        lag: { awaitsProof: () => !hasProof },
        facts: { lacksProof: () => !hasProof }
      },
      ledger
    )
    ledger.onEqual = (peer, partition) => planner.foundEqual(peer, partition)
    await time.advance(intervalMs)
    ledger.record('us1', doneOutcome(partitions).partitions, { since: 0, nowMs: time.clock.now() })
    await time.advance(intervalMs)

    assert.deepEqual(planner.roundWith('us1', partitions), partitions)
    hasProof = true
    assert.deepEqual(planner.roundWith('us1', partitions), [])
  })
})
