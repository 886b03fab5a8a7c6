import assert from 'node:assert/strict'
import { describe, type TestContext, test } from 'node:test'
import type { Connection, Transport } from '../../../core/ports.ts'
import { createGrpcTransport } from '../../../server/peers/grpc/transport.ts'
import {
  AcceptorHandshake,
  DialerHandshake,
  decodeHandshake,
  type HandshakeOptions,
  shakeHands,
  spokenVersions
} from '../../../server/peers/handshake.ts'
import { systemClock, systemRandom } from '../../../server/process/system-ports.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { simulatedKeys } from '../../simulator/world/sim-node.ts'
import { peerEndpoint } from '../tls/certificates.ts'
import { noDialEvents } from './grpc/connect.ts'
import { ownCluster } from './own-cluster.ts'

/** An empty node that knows the secret. */
function emptyNode(nodeId: string, replicas = 'replication.n 3'): HandshakeOptions {
  const self = {
    ...spokenVersions,
    clusterName: 'anneal',
    partitions: 16,
    replicas,
    nodeId,
    release: 'test',
    process: systemRandom.bytes(16),
    peerAddress: `${nodeId}:9801`
  }
  return { self, cluster: ownCluster(null), keys: simulatedKeys, random: systemRandom }
}

async function dial(transport: Transport, address: string, handshake: DialerHandshake) {
  const connection = transport.dial(address, 'small', noDialEvents)
  await connection.send(handshake.start())
  return { connection, outcome: await shakeHands(connection, handshake) }
}

/** Listens without the secret, and passes each handshake on to `target`. The list gets the names of all steps. */
async function relay(transport: Transport, address: string, target: string) {
  const steps: string[] = []
  const pass = async (from: Connection, to: Connection) => {
    const message = await from.receive()
    if (message === null) return false
    steps.push(decodeHandshake(message).case ?? '')
    await to.send(message)
    return true
  }
  const passAll = async (near: Connection) => {
    const far = transport.dial(target, 'small', noDialEvents)
    while ((await pass(near, far)) && (await pass(far, near))) {}
    far.close('the dialer has gone')
  }
  const listener = await transport.listen(address, (near) => void passAll(near))
  return { listener, steps }
}

describe('with TLS', () => {
  async function acceptorAndRelay(t: TestContext) {
    const transport = createGrpcTransport({ tls: await peerEndpoint() })
    const options = { ...emptyNode('b'), clock: systemClock, isTaken: () => false }
    const acceptor = await transport.listen(
      '127.0.0.1:0',
      (connection) => void shakeHands(connection, new AcceptorHandshake(options))
    )
    const { listener } = await relay(transport, '127.0.0.1:0', acceptor.address)
    t.after(() => Promise.all([listener.close(), acceptor.close()]))
    return { transport, direct: acceptor.address, relayed: listener.address }
  }

  test('a handshake fails if a host with a certificate relays it', async (t) => {
    const { transport, direct, relayed } = await acceptorAndRelay(t)
    const control = await dial(transport, direct, new DialerHandshake(emptyNode('a')))
    assert.equal(control.outcome?.kind, 'ready')
    const { outcome } = await dial(transport, relayed, new DialerHandshake(emptyNode('a')))
    assert.ok(outcome?.kind === 'refused')
    assert.match(outcome.detail, /does not fit its connection.* relaying/)
  })
})

describe('without TLS', () => {
  async function withoutThirdNode(seedNames?: readonly string[]) {
    const cluster = new SimCluster({ seed: 1, nodes: 3, ...(seedNames && { seedNames }) })
    assert.ok(await cluster.start())
    const [, second, third] = cluster.nodes
    assert.ok(second !== undefined && third !== undefined)
    third.crash()
    const transport = cluster.network.transportFor('stranger')
    const { steps } = await cluster.settle(relay(transport, third.address, second.address))
    return { cluster, steps, taken: third.address }
  }

  for (const [seeds, seedNames] of [
    ['their addresses', undefined],
    ['other names', ['one:9801', 'two:9801', 'three:9801']]
  ] as const) {
    test(`members whose seeds are ${seeds} give no proof to a host at the address of another`, async () => {
      const { cluster, steps } = await withoutThirdNode(seedNames)
      await cluster.time.run(cluster.time.nowMs + 120_000)
      assert.ok(steps.includes('hello'))
      assert.ok(!steps.includes('proof'), steps.join())
      assert.ok(cluster.nodeAt(0).peers.isUp('n2'))
    })
  }

  test('a member refuses an empty node that has dialed another member', async () => {
    const { cluster, taken } = await withoutThirdNode()
    const handshake = new DialerHandshake(emptyNode('n4'), 'small', taken)
    const { outcome } = await cluster.settle(
      dial(cluster.network.transportFor('n4'), taken, handshake)
    )
    assert.ok(outcome?.kind === 'refused')
    assert.match(outcome.detail, /node n4 has dialed n3 at .*, and has reached n2/)
  })

  test('an empty node refuses the proof if it has learned meanwhile that another member was dialed', () => {
    let memberAt: string | undefined
    const cluster = { ...ownCluster(null), memberAt: () => memberAt }
    const options = { ...emptyNode('n1'), cluster, clock: systemClock, isTaken: () => false }
    const acceptor = new AcceptorHandshake(options)
    const dialer = new DialerHandshake(emptyNode('n5'), 'small', 'n3:9801')
    const welcome = acceptor.receive(dialer.start()).send ?? assert.fail()
    const proof = dialer.receive(welcome).send ?? assert.fail()
    memberAt = 'n3'
    assert.equal(acceptor.receive(proof).kind, 'refused')
  })
})
