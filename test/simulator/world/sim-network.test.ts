import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { messageOf } from '../../../core/errors.ts'
import type {
  ByteStream,
  Connection,
  IncomingConnection,
  OutgoingConnection
} from '../../../core/ports.ts'
import { methods } from '../../../server/peers/requests.ts'
import { admit, connect, echo, noDeadline } from '../../server/peers/grpc/connect.ts'
import { SeededRandom } from './seeded-random.ts'
import { SimNetwork, type SimNetworkOptions } from './sim-network.ts'
import { VirtualTime } from './virtual-time.ts'

const addressOfB = '10.0.0.2:9801'

/** One end of a stream, with all that has happened to it. */
class End {
  readonly texts: string[] = []
  failure: string | null = null
  closeReason: string | null = null
  readonly stream: ByteStream

  constructor(connection: Connection, stream: ByteStream) {
    this.stream = stream
    void connection.closed.then((reason) => {
      this.closeReason = reason
    })
    this.#read().catch((thrown: unknown) => {
      this.failure = messageOf(thrown)
    })
  }

  send(text: string): void {
    void this.stream.send(Buffer.from(text))
  }

  async #read(): Promise<void> {
    for (;;) this.texts.push(String((await this.stream.receive()) ?? assert.fail('it has ended')))
  }
}

/** Dials b from a. Returns the connection, or why it has closed, or null if neither has happened within a second. */
async function dial(
  time: VirtualTime,
  network: SimNetwork
): Promise<OutgoingConnection | string | null> {
  const results: (OutgoingConnection | string)[] = []
  void connect(network.transportFor('a'), addressOfB)
    .catch(messageOf)
    .then((result) => results.push(result))
  await time.runUntil(() => results.length > 0, 1000)
  return results[0] ?? null
}

/** Returns a network with a stream from a to b. */
async function connectedWorld(seed = 1, options: Partial<SimNetworkOptions> = {}) {
  const time = new VirtualTime()
  const network = new SimNetwork({ time, random: new SeededRandom(seed), ...options })
  const served: End[] = []
  await network.transportFor('b').listen(addressOfB, (connection) => {
    void admit(connection, {
      answer: echo.answer,
      serve(_, stream) {
        served.push(new End(connection, stream))
        return stream.ended
      }
    })
  })
  const connection = await dial(time, network)
  assert.ok(connection !== null && typeof connection !== 'string')
  const dialed = new End(connection, connection.open(methods.read, noDeadline))
  await time.runUntil(() => served.length > 0, 100)
  return { time, network, connection, dialed, accepted: served[0] ?? assert.fail(), served }
}

describe('simulated network', () => {
  async function digestOf(seed: number): Promise<string> {
    const { time, network, connection } = await connectedWorld(seed)
    network.faults.lose = 0.1
    const random = new SeededRandom(seed).fork('workload')
    for (let i = 0; i < 200; i++) {
      connection.call(methods.askLoad, random.bytes(random.int(300)), noDeadline).catch(() => {})
      if (random.chance(0.05)) network.cutOneWay('a', 'b')
      if (random.chance(0.1)) network.healAll()
      await time.advance(random.between(0, 20))
    }
    network.crash('a')
    await time.advance(60_000)
    return network.traceDigest
  }

  test('only the same seed gives the same run', async () => {
    const [first, again, other] = [await digestOf(1), await digestOf(1), await digestOf(2)]
    assert.equal(first, again)
    assert.notEqual(first, other)
  })

  test('messages take the latency that was set, and keep their order', async () => {
    const { time, network, dialed, accepted } = await connectedWorld()
    network.setLatency('a', 'b', { minMs: 50, maxMs: 60 })
    const texts = Array.from({ length: 20 }, (_, i) => String(i))
    for (const text of texts) dialed.send(text)
    await time.advance(49)
    assert.deepEqual(accepted.texts, [])
    await time.advance(12)
    assert.deepEqual(accepted.texts, texts)
  })

  test('sender and receiver share no memory', async () => {
    const { time, dialed, accepted } = await connectedWorld()
    const message = Buffer.from('before')
    void dialed.stream.send(message)
    message.fill('x')
    await time.advance(100)
    assert.deepEqual(accepted.texts, ['before'])
  })

  test('a cut holds messages back until it heals', async () => {
    const { time, network, dialed, accepted } = await connectedWorld()
    network.cut('a', 'b')
    dialed.send('one')
    await time.advance(5000)
    dialed.send('two')
    await time.advance(4000)
    assert.deepEqual([accepted.texts, dialed.closeReason, accepted.closeReason], [[], null, null])
    network.heal('a', 'b')
    await time.advance(100)
    assert.deepEqual(accepted.texts, ['one', 'two'])
    await time.advance(60_000)
    assert.equal(dialed.closeReason, null, 'healing a cut cancels its keepalive timeout')
  })

  test('a one-way cut leaves the other direction working', async () => {
    const { time, network, dialed, accepted } = await connectedWorld()
    network.cutOneWay('a', 'b')
    dialed.send('to b')
    accepted.send('to a')
    await time.advance(100)
    assert.deepEqual([accepted.texts, dialed.texts], [[], ['to a']])
  })

  test('a long cut closes the connection on both sides', async () => {
    const { time, network, dialed, accepted } = await connectedWorld(1, { keepaliveMs: 3000 })
    network.cutOneWay('b', 'a')
    await time.advance(2999)
    assert.deepEqual([dialed.closeReason, accepted.closeReason], [null, null])
    await time.advance(2)
    assert.match(dialed.closeReason ?? '', /keepalive/)
    assert.match(accepted.closeReason ?? '', /keepalive/)
  })

  test('a dial across a cut gets no answer', async () => {
    const { time, network } = await connectedWorld()
    network.cut('a', 'b')
    assert.equal(await dial(time, network), null)
  })

  test('a crashed node gets no events, and its peer sees a close', async () => {
    for (const [victim, side] of [
      ['a', 'dialed'],
      ['b', 'accepted']
    ] as const) {
      const world = await connectedWorld()
      const other = side === 'dialed' ? world.accepted : world.dialed
      const { texts, failure, closeReason } = world[side]
      other.send('too late')
      world.network.crash(victim)
      world[side].send('from beyond')
      await world.time.advance(100)
      assert.match(other.closeReason ?? '', /reset/)
      assert.deepEqual([other.texts, texts], [[], []])
      assert.deepEqual([world[side].failure, world[side].closeReason], [failure, closeReason])
    }
  })

  test('a crashed node frees its address for a restart', async () => {
    const { time, network } = await connectedWorld()
    network.crash('b')
    assert.match(String(await dial(time, network)), /refused/)
    const accept = (connection: IncomingConnection) => void admit(connection, echo)
    await network.transportFor('b').listen(addressOfB, accept)
    assert.equal(typeof (await dial(time, network)), 'object')
  })

  test('a lost message breaks its call on both sides, and leaves the connection open', async () => {
    const { time, network, connection, dialed, accepted, served } = await connectedWorld()
    network.faults.lose = 1
    dialed.send('never')
    await time.advance(100)
    network.faults.lose = 0
    assert.deepEqual(
      [dialed.failure, accepted.failure],
      ['the stream was reset', 'the stream was reset']
    )
    new End(connection, connection.open(methods.read, noDeadline)).send('once')
    await time.advance(100)
    assert.deepEqual([accepted.texts, served[1]?.texts], [[], ['once']])
  })

  test('the window stays full while nothing gets through', async () => {
    const { time, network, dialed } = await connectedWorld(1, { sendWindowBytes: 10_000 })
    network.cutOneWay('a', 'b')
    let hasRoom = false
    void dialed.stream.send(Buffer.alloc(20_000)).then(() => {
      hasRoom = true
    })
    await time.advance(5000)
    assert.ok(!hasRoom)
    network.heal('a', 'b')
    await time.advance(100)
    assert.ok(hasRoom)
  })
})
