import assert from 'node:assert/strict'
import type { CallHandler, Channel, OutgoingConnection } from '../../../core/ports.ts'
import { PeerClient } from '../../../server/peers/peer-client.ts'
import { type PeerCall, PeerServer } from '../../../server/peers/peer-server.ts'
import type { Outcome, Request, SendOptions } from '../../../server/peers/requests.ts'
import { PeerTraffic } from '../../../server/peers/traffic.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { SimNetwork } from '../../simulator/world/sim-network.ts'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'
import { ampleMemory } from '../../support/request-memory.ts'
import { admit, connect } from './grpc/connect.ts'

const address = '10.0.0.2:9801'

interface LinkedPairOptions {
  readonly channel?: Channel
  readonly compresses?: boolean
  /** Takes the place of the `PeerServer`. */
  readonly handler?: CallHandler
}

/** Connects a `PeerClient` on node a with a `PeerServer` on node b. The calls that arrive wait in `calls` unless `onCall` is replaced. */
export async function linkedPair({
  channel = 'small',
  compresses = false,
  handler
}: LinkedPairOptions = {}) {
  const time = new VirtualTime()
  const { clock, timers } = time
  const network = new SimNetwork({ time, random: new SeededRandom(1) })
  const memory = ampleMemory(timers)
  const calls: PeerCall[] = []
  const malformed: string[] = []
  const hooks = { onCall: (call: PeerCall): unknown => calls.push(call) }
  const routeOf = () => ({ traffic: new PeerTraffic(), compresses: () => compresses, onHeard() {} })
  const server = new PeerServer({
    peer: 'a',
    channel,
    route: routeOf(),
    timers,
    memory,
    handle(arrived) {
      for (const call of arrived) hooks.onCall(call)
    },
    serveSession: (stream) => stream.ended,
    serveProbes: (stream) => stream.ended,
    onMalformed: (_method, reason) => malformed.push(reason)
  })
  await network.transportFor('b').listen(address, (one) => void admit(one, handler ?? server))

  async function settle<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false
    void Promise.allSettled([promise]).then(() => {
      isSettled = true
    })
    assert.ok(await time.runUntil(() => isSettled, 600_000), 'it settles in time')
    return promise
  }

  const connection: OutgoingConnection = await settle(connect(network.transportFor('a'), address))
  const route = routeOf()
  const client = new PeerClient(connection, { route, clock, timers, epoch: () => 'epoch' })
  const ask = (body: Request, timeoutMs = 10_000, options?: SendOptions) =>
    new Promise<Outcome>((done) => client.request(body, timeoutMs, done, options))
  return {
    time,
    network,
    memory,
    calls,
    malformed,
    hooks,
    connection,
    client,
    traffic: route.traffic,
    ask,
    settle
  }
}
