import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { type TestContext, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { noBytes } from '../../../../core/bytes.ts'
import { CallError } from '../../../../core/errors.ts'
import { mebi } from '../../../../core/limits.ts'
import type { IncomingConnection } from '../../../../core/ports.ts'
import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { PeerClient } from '../../../../server/peers/peer-client.ts'
import { PeerServer } from '../../../../server/peers/peer-server.ts'
import { Cancellation, methods, type Outcome } from '../../../../server/peers/requests.ts'
import { systemClock, systemTimers } from '../../../../server/process/system-ports.ts'
import { plainRoute } from '../../../simulator/world/sent-messages.ts'
import { ampleMemory } from '../../../support/request-memory.ts'
import { admit, connect, echo, noDeadline, noDialEvents } from './connect.ts'

const limit = { timeout: 60_000 }
const transport = createGrpcTransport({ tls: null })

/** Counts file descriptors, because gRPC's sockets do not count as active resources. */
function openSockets(): number {
  return readdirSync('/dev/fd').length
}

/** Waits for sockets to close. A leaked socket makes the test time out. */
async function untilSockets(count: number): Promise<void> {
  while (openSockets() > count) await setImmediate()
}

async function startPeer(t: TestContext) {
  const child = spawn(process.execPath, [`${import.meta.dirname}/echo-peer.ts`], {
    stdio: ['pipe', 'pipe', 'inherit']
  })
  const exited = once(child, 'exit')
  t.after(() => {
    child.kill('SIGKILL')
    return exited
  })
  const [address] = await once(createInterface({ input: child.stdout }), 'line')
  return { child, address: String(address) }
}

async function listen(t: TestContext) {
  const accepted: IncomingConnection[] = []
  const listener = await transport.listen('127.0.0.1:0', (connection) => {
    accepted.push(connection)
    void admit(connection, echo)
  })
  t.after(() => listener.close())
  return { listener, accepted, port: Number(listener.address.split(':').at(-1)) }
}

test('a connection to a killed peer closes at once, and fails its calls', limit, async (t) => {
  const { child, address } = await startPeer(t)
  const connection = await connect(transport, address)
  const stream = connection.open(methods.read, noDeadline)
  await stream.send(Buffer.of(1))
  await stream.receive()
  child.kill('SIGKILL')
  await assert.rejects(stream.receive(), CallError)
  await connection.closed
})

test(
  'the dials to a frozen peer do not add up, and its return frees all sockets',
  limit,
  async (t) => {
    const { child, address } = await startPeer(t)
    const sockets = openSockets()
    const linked = await connect(transport, address)
    const stream = linked.open(methods.read, noDeadline)
    await linked.call(methods.askLoad, Buffer.of(1), noDeadline)
    child.kill('SIGSTOP')
    for (let i = 0; i < 20; i++) void stream.send(Buffer.alloc(mebi))
    linked.close('enough')
    for (let i = 0; i < 20; i++) {
      const waiting = Promise.withResolvers<void>()
      const onStep = (step: string) => {
        if (step === 'the connection' || step === 'the handshake') waiting.resolve()
      }
      const dial = transport.dial(address, 'small', { ...noDialEvents, onStep })
      await waiting.promise
      for (let turn = 0; turn < 10; turn++) await setImmediate()
      dial.close('enough')
    }
    // gRPC keeps the socket of the link, and that of the first dial.
    await untilSockets(sockets + 2)
    child.kill('SIGCONT')
    await untilSockets(sockets)
  }
)

test('closing on either side leaves no sockets behind', limit, async (t) => {
  const { listener, accepted } = await listen(t)
  const sockets = openSockets()
  for (const closer of ['dialer', 'acceptor']) {
    accepted.length = 0
    const all = await Promise.all(
      Array.from({ length: 10 }, () => connect(transport, listener.address))
    )
    await Promise.all(all.map((one) => one.call(methods.askLoad, Buffer.of(1), noDeadline)))
    for (const connection of closer === 'dialer' ? all : accepted) connection.close('done')
    await Promise.all([...all, ...accepted].map(({ closed }) => closed))
    await untilSockets(sockets)
  }
})

test('closing the listener does not wait for a silent connection', limit, async (t) => {
  const { listener, port, accepted } = await listen(t)
  const socket = connectTcp({ port, host: '127.0.0.1', allowHalfOpen: true }).on('error', () => {})
  t.after(() => socket.destroy())
  while (accepted.length === 0) await setImmediate()
  await listener.close()
  assert.equal(await accepted[0]?.closed, 'the listener was closed')
})

test('a client may send megabytes before it hears from the server again', limit, async (t) => {
  const { port } = await listen(t)
  let far: Socket | undefined
  let forwardedBytes = 0
  const proxy = createServer((near) => {
    far = connectTcp(port, '127.0.0.1').on('error', () => {})
    near
      .on('error', () => {})
      .pipe(far)
      .pipe(near)
    near.on('data', ({ length }) => {
      forwardedBytes += length
    })
    t.after(() => far?.destroy())
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  t.after(() => proxy.close())
  const connection = await connect(transport, `127.0.0.1:${(proxy.address() as AddressInfo).port}`)
  t.after(() => connection.close('done'))
  await connection.call(methods.askLoad, Buffer.of(1), noDeadline)
  far?.unpipe()
  void connection.open(methods.read, noDeadline).send(Buffer.alloc(3 * mebi))
  while (forwardedBytes < 3 * mebi) await setImmediate()
  assert.ok(forwardedBytes < 4 * mebi)
})

test(
  'thousands of large requests that are withdrawn do not end the connection',
  limit,
  async (t) => {
    const [timers, clock, route, channel] = [systemTimers, systemClock, plainRoute, 'bulk'] as const
    const server = new PeerServer({
      peer: 'a',
      channel,
      route,
      timers,
      memory: ampleMemory(timers),
      handle(calls) {
        for (const { respond } of calls) respond({ kind: 'acknowledged', quarantined: noBytes })
      },
      serveSession: (stream) => stream.ended,
      serveProbes: (stream) => stream.ended,
      onMalformed: (_method, reason) => assert.fail(reason)
    })
    const listener = await transport.listen('127.0.0.1:0', (one) => void admit(one, server))
    t.after(() => listener.close())
    const connection = await connect(transport, listener.address, channel)
    t.after(() => connection.close('done'))
    const client = new PeerClient(connection, { route, clock, timers, epoch: () => '' })
    const names = { bucket: Buffer.from('b'), key: Buffer.from('k') }
    const write = {
      kind: 'replicate',
      ...names,
      object: Buffer.alloc(300_000),
      isHint: false,
      sender: ''
    } as const
    const ask = (cancellation = new Cancellation()) =>
      new Promise<Outcome>((done) => client.request(write, 60_000, done, { cancellation }))
    for (let round = 0; round < 25; round++) {
      const cancellation = new Cancellation()
      const first = ask()
      const withdrawn = Array.from({ length: 100 }, () => ask(cancellation))
      assert.equal((await first).kind, 'acknowledged')
      cancellation.cancel()
      await Promise.all(withdrawn)
    }
    assert.equal((await ask()).kind, 'acknowledged')
  }
)
