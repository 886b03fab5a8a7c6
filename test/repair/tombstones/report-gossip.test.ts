import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HintsElsewhere } from '../../../repair/tombstones/remote-hints.ts'
import { ReportGossip } from '../../../repair/tombstones/report-gossip.ts'
import { FirstHearing } from '../../../repair/tombstones/startup-read-gate.ts'
import { Watermarks } from '../../../repair/tombstones/watermarks.ts'
import type { ReportRequest } from '../../../server/peers/wire/frames.ts'

const partitions = 1000
const replicas = ['n1', 'n2']
const timers = { set: () => ({}), clear() {}, atEndOfTick: queueMicrotask }

interface Node {
  readonly watermarks: Watermarks
  readonly hearing: FirstHearing
  readonly exchange: ReportGossip
  readonly asked: ReportRequest[]
}

/** Creates an empty node whose requests go to `peer`. */
function openNode(selfId: string, peer: () => Node): Node {
  const asked: ReportRequest[] = []
  const watermarks = new Watermarks({
    selfId,
    partitions,
    replicasOf: () => replicas,
    onChange: () => {}
  })
  const hearing = new FirstHearing({
    selfId,
    replicasOf: () => replicas,
    isReachable: () => true,
    timers
  })
  const exchange = new ReportGossip({
    watermarks,
    hearing,
    partitions,
    selfId,
    dotGenerator: { incarnation: `incarn${selfId}`, counter: 0, ended: [] },
    isUpgraded: () => true,
    hinted: () => new Map(),
    elsewhere: new HintsElsewhere(),
    members: () => ({ others: replicas.filter((id) => id !== selfId), removed: [] }),
    isShared: () => true,
    isUp: () => true,
    request: async (_peer, body) => {
      asked.push(body)
      return peer().exchange.answer(body, selfId)
    },
    timers,
    random: { fraction: () => 0, bytes: (length) => Buffer.alloc(length) },
    lookEveryMs: 1000
  })
  return { watermarks, hearing, exchange, asked }
}

test('one round of gossip fetches all watermarks of a peer, however many differ', async () => {
  const back: Node = openNode('n1', () => peer)
  const peer: Node = openNode('n2', () => back)
  const numbers = Array.from({ length: partitions }, (_, partition) => partition)
  for (const partition of numbers) {
    const report = { member: 'n2', upTo: partition + 1, lower: new Map() }
    peer.watermarks.noteProof([partition], 'n1', new Map([['incarnat', report]]))
  }
  assert.equal(await back.exchange.exchangeWith('n2'), true)
  assert.equal(back.hearing.hasHeard('n2'), true)
  assert.deepEqual(
    numbers.filter((partition) => !back.watermarks.isBehind(partition)),
    [],
    'each of them is above what this node can answer for'
  )
  assert.ok(back.asked.length < 10, `${back.asked.length} requests`)
})
