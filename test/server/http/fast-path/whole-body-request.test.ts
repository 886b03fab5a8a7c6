import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import { type AddressInfo, connect, Socket } from 'node:net'
import { test } from 'node:test'
import { WholeBodyRequest } from '../../../../server/http/fast-path/whole-body-request.ts'

interface Served {
  readonly server: Server<typeof WholeBodyRequest>
  /** What was taken, with the paths. */
  readonly bodies: string[]
  readonly client: Socket
  readonly close: () => Promise<void>
}

/** A server that takes the bodies of `/whole` at one go and reads all others as streams, and a connection to it. */
async function serve(): Promise<Served> {
  const bodies: string[] = []
  const server = createServer({ IncomingMessage: WholeBodyRequest }, (request, response) => {
    const take = (body: Buffer) => {
      bodies.push(`${request.url} ${body}`)
      response.end('taken')
    }
    if (request.url === '/whole') return request.takeBody(take)
    const chunks: Buffer[] = []
    request.on('data', (chunk) => chunks.push(chunk))
    request.on('end', () => take(Buffer.concat(chunks)))
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
  await once(client, 'connect')
  const close = async () => {
    client.destroy()
    server.close()
    await once(server, 'close')
  }
  return { server, bodies, client, close }
}

const head = (path: string, length: number) =>
  `PUT ${path} HTTP/1.1\r\nHost: x\r\nContent-Length: ${length}\r\n\r\n`

test('bodies are taken whole or read as streams, in any order on one connection', async () => {
  const { bodies, client, close } = await serve()
  for (const path of ['/stream', '/whole', '/whole', '/stream', '/whole']) {
    client.write(`${head(path, 4)}text`)
    await once(client, 'data')
  }
  client.write(head('/whole', 0))
  await once(client, 'data')
  const texts = ['/stream text', '/whole text', '/whole text', '/stream text', '/whole text']
  assert.deepEqual(bodies, [...texts, '/whole '])
  await close()
})

test('a body is taken once its last piece is there', () => {
  const request = new WholeBodyRequest(new Socket())
  const bodies: string[] = []
  request.takeBody((body) => bodies.push(String(body)))
  for (const piece of ['in ', 'three ', 'pieces']) request.push(Buffer.from(piece))
  assert.deepEqual(bodies, [])
  request.push(null)
  assert.deepEqual(bodies, ['in three pieces'])
})

test('a body of which the client has sent a part and left is not taken', async () => {
  const { server, bodies, client, close } = await serve()
  client.write(`${head('/whole', 9)}half`)
  await once(server, 'request')
  await close()
  assert.deepEqual(bodies, [])
})
