import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import {
  nameOfWatermark,
  type WatermarkVector
} from '../../../../repair/tombstones/watermark-vector.ts'
import {
  checkSuspects,
  findSuspects,
  type ReplicaCopy
} from '../../../../server/quorum/read/resurrection-check.ts'
import { formatDot, incarnationOf } from '../../../../storage/versions/version-vector.ts'
import { openReplica, scriptedPeerCheck } from '../../../repair/open-replica.ts'
import { keyOf, memoryDatabase, openStore, put, writeOf } from '../../../storage/open-store.ts'

const key = keyOf('k')

/** n1 coordinates, and n3 holds a version that n2 lacks. `isNamed`: n1 knows n2's watermark. */
async function denied({ isNamed }: { isNamed: boolean }) {
  const replica = await openReplica(await memoryDatabase())
  const elsewhere = await openStore(await memoryDatabase())
  const { versions } = put(elsewhere.store, key, writeOf('shown')).result
  const [version] = versions
  assert.ok(version !== undefined)
  const watermark: WatermarkVector = new Map([[incarnationOf(version.dot.actor), 1 << 20]])
  if (isNamed) replica.watermarks.ofPeers.hear(0, watermark)
  const replicas = ['n2', 'n3', 'n4']
  const context = {
    selfId: 'n1',
    partitionOf: () => 0,
    watermarks: replica.watermarks,
    ingest: replica.ingest,
    peerCheck: scriptedPeerCheck(replicas, replica.answers, replica.asked),
    replicasOf: () => replicas
  }
  const answers: ReplicaCopy[] = [
    { replica: 'n2', versions: [], watermark: Buffer.from(nameOfWatermark(watermark), 'hex') },
    { replica: 'n3', versions, watermark: Buffer.alloc(0) }
  ]
  const conclude = async () => {
    const found = findSuspects(context, answers, 'siblings')
    return found.length === 0
      ? null
      : (await checkSuspects(context, key, found)).get(formatDot(version.dot))
  }
  return { replica, watermark, conclude }
}

describe('a version that one replica shows and another lacks', () => {
  test('is shown if it is above the watermark of the other', async () => {
    const { replica, conclude } = await denied({ isNamed: false })
    replica.answers.set('n2', { vote: 'unknown', floor: new Map() })
    assert.equal(await conclude(), 'take')
    assert.deepEqual(replica.asked, ['n2'], 'only the one whose watermark is not known')
  })

  for (const isNamed of [true, false]) {
    const which = isNamed ? 'known' : 'not known'
    test(`is not shown while a replica is unreachable, with a watermark that is ${which} here`, async () => {
      const { replica, watermark, conclude } = await denied({ isNamed })
      replica.answers.set('n2', { vote: 'lacks', floor: watermark })
      assert.equal(await conclude(), 'refuse')
    })

    test(`is hidden if all others lack it, with a watermark that is ${which} here`, async () => {
      const { replica, watermark, conclude } = await denied({ isNamed })
      for (const id of ['n2', 'n4']) replica.answers.set(id, { vote: 'lacks', floor: watermark })
      assert.equal(await conclude(), 'quarantine')
    })

    test(`is shown if a third has it, with a watermark that is ${which} here`, async () => {
      const { replica, watermark, conclude } = await denied({ isNamed })
      replica.answers.set('n2', { vote: 'lacks', floor: watermark })
      replica.answers.set('n4', { vote: 'has', floor: watermark })
      assert.equal(await conclude(), 'take')
    })
  }

  test('is not shown if the replica with the unknown watermark is down', async () => {
    const { replica, conclude } = await denied({ isNamed: false })
    replica.answers.set('n4', { vote: 'unknown', floor: new Map() })
    assert.equal(await conclude(), 'refuse')
  })
})
