import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { DialEvents, Transport } from '../../../core/ports.ts'
import { handshakeTimeoutMs } from '../../../server/peers/handshake.ts'
import { PeerLink } from '../../../server/peers/peer-link.ts'
import { dialerOptions } from '../../simulator/fuzz/handshake-targets.ts'
import { plainRoute } from '../../simulator/world/sent-messages.ts'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'

/** Starts a link whose dials never end by themselves. */
function startLink() {
  const time = new VirtualTime()
  const dials: DialEvents[] = []
  const reports: string[] = []
  const transport: Transport = {
    listen: () => assert.fail(),
    dial: (remote, _channel, events) => {
      dials.push(events)
      const never = new Promise<never>(() => {})
      const unused = () => assert.fail()
      return {
        remote,
        closed: never,
        isClosed: false,
        receivedBytes: 0,
        binding: Buffer.alloc(0),
        send: () => never,
        receive: () => never,
        close() {},
        call: unused,
        open: unused
      }
    }
  }
  const link = new PeerLink({
    address: 'n1.test:9801',
    channel: 'small',
    transport,
    clock: time.clock,
    timers: time.timers,
    random: dialerOptions.random,
    handshake: dialerOptions,
    epoch: () => '',
    routeTo: () => plainRoute,
    mayRedial: () => false,
    events: {
      onRedialed: () => {},
      onReady: () => {},
      onHeard: () => {},
      onRefused: () => {},
      onStalled: (step) => reports.push(step),
      onDown: (reason) => reports.push(reason)
    }
  })
  link.start()
  return { time, link, dials, reports }
}

test('a link that times out names the step of its dial', async () => {
  const { time, dials, reports } = startLink()
  dials[0]?.onStep('TLS')
  await time.advance(handshakeTimeoutMs)
  assert.deepEqual(reports, [
    'TLS',
    'the connection attempt timed out after 5000 ms while it waited for TLS'
  ])
})

test('a peer that connects restarts a dial only while it waits for the TCP connection', () => {
  const { link, dials, reports } = startLink()
  dials[0]?.onStep('the TCP connection')
  link.skipBackoff()
  assert.equal(dials.length, 2)
  dials[1]?.onStep('the handshake')
  link.skipBackoff()
  assert.equal(dials.length, 2)
  assert.deepEqual(reports, [])
})
