import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RemoteHints } from '../../../repair/tombstones/remote-hints.ts'
import { ReportGossip } from '../../../repair/tombstones/report-gossip.ts'
import { StartupReadGate } from '../../../repair/tombstones/startup-read-gate.ts'
import { Watermarks } from '../../../repair/tombstones/watermarks.ts'
import type { Body } from '../../../server/peers/requests.ts'

const partitions = 1000
const replicas = ['n1', 'n2']
const timers = { set: () => ({}), clear() {}, atEndOfTick: queueMicrotask }

interface Node {
  readonly watermarks: Watermarks
  readonly startupGate: StartupReadGate
  readonly gossip: ReportGossip
  readonly asked: Body<'report'>[]
}

/** Creates an empty node whose requests go to `peer`. */
function openNode(selfId: string, peer: () => Node, monotonic = () => 0): Node {
  const asked: Body<'report'>[] = []
  const watermarks = new Watermarks({
    isLiving: () => true,
    isChanging: () => false,
    isRingUnknown: () => false,
    selfId,
    partitions,
    replicasOf: () => replicas,
    onChange: () => {},
    countedRegionOf: () => '',
    onInSync() {},
    flush() {}
  })
  const startupGate = new StartupReadGate({
    selfId,
    replicasOf: () => replicas,
    isReachable: () => true,
    timers
  })
  const gossip = new ReportGossip({
    watermarks,
    startupGate,
    partitions,
    selfId,
    dotGenerator: { incarnation: `incarn${selfId}`, counter: 0, ended: [] },
    hinted: () => new Map(),
    remoteHints: new RemoteHints(),
    members: () => ({ others: replicas.filter((id) => id !== selfId), removed: [] }),
    clock: { monotonic },
    isShared: () => true,
    isUp: () => true,
    isInCircle: () => true,
    partitionsAwaiting: () => null,
    regionOf: () => '',
    request: async (_peer, body) => {
      asked.push(body)
      return peer().gossip.answer(body, selfId)
    },
    timers,
    random: { fraction: () => 0, bytes: (length) => Buffer.alloc(length) },
    pollMs: 1000
  })
  return { watermarks, startupGate, gossip, asked }
}

test('one round of gossip fetches all watermarks of a peer, however many differ', async () => {
  const back: Node = openNode('n1', () => peer)
  const peer: Node = openNode('n2', () => back)
  const numbers = Array.from({ length: partitions }, (_, partition) => partition)
  for (const partition of numbers) {
    const report = { member: 'n2', upTo: partition + 1, lower: new Map() }
    peer.watermarks.noteProof([partition], 'n1', new Map([['incarnat', report]]))
  }
  assert.equal(await back.gossip.gossipWith('n2'), true)
  assert.equal(back.startupGate.hasHeard('n2'), true)
  assert.deepEqual(
    numbers.filter((partition) => !back.watermarks.ofPeers.isBehind(partition)),
    [],
    'each of them is above what this node can answer for'
  )
  assert.ok(back.asked.length < 10, `${back.asked.length} requests`)
})

test('a report that arrives during a round is an update for the next, and then no longer', async () => {
  let nowMs = 0
  const peer: Node = openNode('n2', () => node)
  const learnAndAsk = () => {
    node.watermarks.reports.learn(
      new Map([['incarnn3', { member: 'n3', upTo: 7, lower: new Map() }]])
    )
    return peer
  }
  const node: Node = openNode('n1', learnAndAsk, () => nowMs)
  for (; nowMs <= 40_000; nowMs += 10_000) await node.gossip.refresh(60_000)
  assert.equal(peer.watermarks.reports.upTo('incarnn3'), 7)
  assert.equal(node.asked.length, 2)
})
