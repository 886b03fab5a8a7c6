import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { noBytes } from '../../../../core/bytes.ts'
import { DecodeError } from '../../../../core/errors.ts'
import { withoutRegions } from '../../../../ring/replication.ts'
import type { RequestOrigin } from '../../../../server/peers/peer-server.ts'
import type { Peers } from '../../../../server/peers/peers.ts'
import { actAsRelay } from '../../../../server/peers/regions/act-as-relay.ts'
import { replicaReceiver } from '../../../../server/peers/regions/relay-protocol.ts'
import { Relays } from '../../../../server/peers/regions/relays.ts'
import type { OnOutcome, Outcome, Request } from '../../../../server/peers/requests.ts'
import { RoundTrip } from '../../../../server/peers/traffic.ts'
import { systemTimers } from '../../../../server/process/system-ports.ts'
import { foundedRing, memberOf } from '../../../ring/arbitraries.ts'
import { VirtualTime } from '../../../simulator/world/virtual-time.ts'
import { expectMarks } from '../../../support/expect-marks.ts'
import { ampleMemory } from '../../../support/request-memory.ts'

const object = { bucket: noBytes, key: noBytes, object: noBytes, isHint: true }
const acknowledged = { kind: 'acknowledged', quarantined: noBytes } as const
const lost: Outcome = { kind: 'noResponse', reason: 'lost' }
const receivers = ['us1', 'us2', 'us3'].map(replicaReceiver)

/** Peers that record requests, which the test answers. */
function scriptedPeers() {
  const sent: { to: string; body: Request; answer: (outcome: Outcome) => void }[] = []
  const request: Peers['request'] = (to, _channel, body, _timeoutMs, answer) => {
    sent.push({ to, body, answer: answer as OnOutcome })
  }
  const shown = () => sent.map(({ to, body }) => `${body.kind} to ${to}`)
  return { sent, request, shown }
}

describe('the sender', () => {
  function send(to = receivers) {
    const script = scriptedPeers()
    const members = ['eu1', 'us1', 'us2', 'us3'].map((id) =>
      memberOf(id, { region: id.slice(0, 2) })
    )
    const ringOf = (n: number) =>
      foundedRing(members, { partitions: 4, replication: withoutRegions(n) })
    const regionOf = (id: string) => id.slice(0, 2)
    const cluster = { ring: ringOf(3), regionOf, isFar: (id: string) => id !== 'eu1' }
    const state = { isUp: () => true, roundTripTo: () => new RoundTrip() }
    const peers = { request: script.request, ...state }
    const time = new VirtualTime()
    const outcomes: string[] = []
    const { clock, timers } = time
    new Relays({
      selfId: 'eu1',
      cluster,
      peers,
      isHealthy: () => true,
      clock,
      timers,
      batchMs: 0
    }).send(to, {
      write: { kind: 'replicate', ...object, sender: '' },
      cause: 'write',
      channel: 'small',
      timeoutMs: 5000,
      pace: 'awaited',
      onOutcome: ({ node }, { kind }) => outcomes.push(`${node} ${kind}`)
    })
    const changeRing = () => Object.assign(cluster, { ring: ringOf(2) })
    return { ...script, outcomes, time, changeRing }
  }

  it('tries one replica after another, and reports each once', async () => {
    const { sent, shown, outcomes, time } = send()
    await time.advance(1000)
    assert.deepEqual(shown(), ['relay to us1', 'relay to us2', 'replicate to us3'])
    sent[1]?.answer({ kind: 'relayed', stored: 0b11 })
    sent[0]?.answer({ kind: 'relayed', stored: 0b111 })
    sent[2]?.answer(lost)
    assert.deepEqual(outcomes, ['us2 acknowledged', 'us3 acknowledged', 'us1 acknowledged'])
  })

  it('prefers its partner even if that is no replica, and lets only replicas take over', () => {
    const { sent, shown, outcomes } = send(receivers.slice(1))
    sent[0]?.answer(lost)
    sent[1]?.answer(lost)
    sent[2]?.answer(acknowledged)
    assert.deepEqual(shown(), ['relay to us1', 'relay to us2', 'replicate to us3'])
    assert.deepEqual(outcomes, ['us2 noResponse', 'us3 acknowledged'])
  })

  it('sends nothing further once the ring has changed', (t) => {
    expectMarks(t, 'a relay is not asked in another ring epoch')
    const { sent, shown, outcomes, changeRing } = send()
    changeRing()
    sent[0]?.answer(lost)
    assert.deepEqual(shown(), ['relay to us1'])
    assert.deepEqual(outcomes, ['us1 noResponse', 'us2 failure', 'us3 failure'])
  })

  it('reports both outcomes of a node that is a new replica and a fallback', () => {
    const { sent, outcomes } = send([replicaReceiver('us1'), { node: 'us1', hintFor: 'us2' }])
    for (const { answer } of sent) answer(lost)
    assert.deepEqual(outcomes, ['us1 noResponse', 'us1 noResponse'])
  })
})

describe('the relay', () => {
  const memory = ampleMemory(systemTimers)
  const origin: RequestOrigin = {
    nodeId: 'eu1',
    epoch: '',
    channel: 'small',
    memory: memory.partOf(undefined)
  }

  function relay(to = receivers) {
    const script = scriptedPeers()
    const { clock, timers } = new VirtualTime()
    const parts = { selfId: 'us1', peers: { request: script.request }, clock, timers }
    const request = {
      kind: 'relay',
      ...object,
      receivers: to,
      timeoutMs: 1000,
      awaited: false,
      lingerMs: 0
    } as const
    const response = actAsRelay(parts, request, origin, ([call]) => call?.respond(acknowledged))
    return { ...script, response }
  }

  it('names the node that the object came from, and says whether it is a hint', () => {
    const expected = { kind: 'replicate', ...object, sender: 'eu1' }
    assert.deepEqual(
      relay().sent.map(({ body }) => body),
      [expected, expected]
    )
  })

  it('passes on an object that it does not store itself', async () => {
    const { sent, shown, response } = relay(receivers.slice(1))
    for (const { answer } of sent) answer(acknowledged)
    assert.deepEqual(shown(), ['replicate to us2', 'replicate to us3'])
    assert.equal((await response).stored, 0b11)
  })

  it('leaves a receiver that has quarantined a version to the sender', async () => {
    const { sent, response } = relay()
    sent[0]?.answer({ kind: 'acknowledged', quarantined: Buffer.alloc(15) })
    sent[1]?.answer(acknowledged)
    assert.equal((await response).stored, 0b101)
  })

  it('refuses lists of receivers that no sender makes', () => {
    const many = Array.from({ length: 32 }, (_, i) => replicaReceiver(`us${i}`))
    for (const list of [[], [...receivers, ...receivers], many]) {
      assert.throws(() => relay(list), DecodeError)
    }
  })
})
