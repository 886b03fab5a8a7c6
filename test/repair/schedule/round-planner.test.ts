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

/** The planner of eu1, one interval after it has found all partitions equal with every peer. */
async function planFor(ids: readonly string[]) {
  const time = new VirtualTime()
  const ring = foundedRing(
    ids.map((id) => memberOf(id)),
    { partitions: partitions.length, replication: withoutRegions(ids.length) }
  )
  const ledger = new Ledger({ readMeta: () => null, writeMeta: async () => {} }, silentLog)
  const known = { hasProof: true, hasNewWatermark: false }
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
      lag: { awaitsProof: () => !known.hasProof },
      facts: { lacksProof: () => !known.hasProof, hasNewWatermark: () => known.hasNewWatermark }
    },
    ledger
  )
  ledger.onEqual = (peer, partition) => planner.foundEqual(peer, partition)
  await time.advance(intervalMs)
  for (const peer of ids.slice(1))
    ledger.record(peer, doneOutcome(partitions).partitions, { since: 0, nowMs: time.clock.now() })
  await time.advance(intervalMs)
  return { planner, known }
}

describe('the rounds between two regions', () => {
  it('compare a pair that is not the delegates again, until a crashed node has its proof', async () => {
    const { planner, known } = await planFor(['eu1', 'eu2', 'us1', 'us2'])
    known.hasProof = false
    assert.deepEqual(planner.roundWith('us1', partitions), partitions)
    known.hasProof = true
    assert.deepEqual(planner.roundWith('us1', partitions), [])
  })

  it('pass a new watermark on within the region and between the delegates', async () => {
    const { planner, known } = await planFor(['eu1', 'eu2', 'us1', 'us2'])
    assert.deepEqual(planner.roundWith('eu2', partitions), [])
    known.hasNewWatermark = true
    assert.deepEqual(planner.roundWith('eu2', partitions), partitions)
    const across = ['us1', 'us2'].flatMap((peer) => planner.roundWith(peer, partitions))
    assert.equal(new Set(across).size, across.length, 'a partition crosses only once')
    assert.equal(across.length, partitions.length / 2, 'eu2 is the delegate of the others')
  })
})

describe('the rounds within one region', () => {
  it('need no session for a new watermark, because each replica fetches the proofs', async () => {
    const { planner, known } = await planFor(['eu1', 'eu2', 'eu3'])
    known.hasNewWatermark = true
    assert.deepEqual(planner.roundWith('eu2', partitions), [])
  })
})
