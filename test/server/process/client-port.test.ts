import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import { ClientPort } from '../../../server/process/client-port.ts'
import { freePorts } from '../../processes/harness/free-ports.ts'

/** Returns a closed port that answers each client with what `answer` says at that moment. */
function portAt(t: TestContext, port: number, answer: () => string): ClientPort {
  const clientPort = new ClientPort({
    address: `127.0.0.1:${port}`,
    socketOptions: {},
    queue: { noteAccept: () => {}, acceptBacklog: async () => {} },
    accept: (socket) => socket.end(answer()),
    onError: assert.ifError
  })
  t.after(() => clientPort.close())
  return clientPort
}

/** Resolves with the answer of the port, or with the code of the error. */
async function ask(port: number): Promise<string | undefined> {
  const socket = connect(port, '127.0.0.1')
  return once(socket, 'connect')
    .then(() => text(socket))
    .catch(({ code }: NodeJS.ErrnoException) => code)
}

// A client that has seen `/readyz` succeed relies on its next connection.
test('a port that is opening refuses its clients, and neither serves nor resets them', async (t) => {
  const [number = 0] = await freePorts(1)
  let isOpen = false
  const opening = portAt(t, number, () => (isOpen ? 'served' : 'served too early'))
    .openAlone('tests')
    .finally(() => {
      isOpen = true
    })
  const answers = []
  for (await nextTick(); !isOpen; await nextTick()) answers.push(ask(number))
  await opening
  for (const answer of await Promise.all(answers))
    assert.match(answer ?? '', /^(ECONNREFUSED|served)$/)
  assert.equal(await ask(number), 'served')
})

test('a second server is refused, and the first keeps its clients', async (t) => {
  const [number = 0] = await freePorts(1)
  await portAt(t, number, () => 'first').openAlone('tests')
  await assert.rejects(portAt(t, number, () => 'second').openAlone('tests'), /the port is in use/)
  assert.equal(await ask(number), 'first')
})
