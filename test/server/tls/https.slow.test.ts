import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { connect } from 'node:tls'
import { freePorts } from '../../processes/harness/free-ports.ts'
import { newAuthority, nodeTexts, writeTexts } from './certificates.ts'
import { SecureNode } from './secure-cluster.ts'

async function secureNode(t: TestContext, set: string[]) {
  const authority = await newAuthority()
  const access = { scheme: 'https', tls: { ca: authority.cert } } as const
  const directory = await mkdtemp(join(tmpdir(), 'anneal-https-'))
  const [http = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const node = new SecureNode(
    { id: 'n1', data: join(directory, 'n1'), http, peer, seeds: [], set },
    directory,
    access
  )
  t.after(async () => {
    await node.end('SIGKILL')
    await rm(directory, { recursive: true, force: true })
  })
  await writeTexts(node.paths, await nodeTexts(authority))
  node.spawn([...node.tlsSettings, 'tls.allowPlain=true'])
  await node.logged(/^serving/)
  const port = Number(new URL(node.url).port)
  const open = () => connect({ host: '127.0.0.1', port, ca: authority.cert })
  return { node, http, open }
}

test('one port serves HTTP and HTTPS, times requests out, and drains its TLS connections', async (t) => {
  const set = ['http.requestTimeoutMs=2000', 'http.defaultTimeoutMs=1900', 'http.drainMs=60000']
  const { node, http, open } = await secureNode(t, set)
  const ask = (request: string) => {
    const socket = open()
    socket.write(request)
    return text(socket)
  }

  const plain = await (await fetch(`http://${http}/openapi.json`)).text()
  const secure = await ask('GET /openapi.json HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n')
  assert.ok(secure.endsWith(`\r\n\r\n${plain}`))
  assert.match(await ask('HELLO\r\n\r\n'), /^HTTP\/1\.1 400 /)
  assert.match(await ask('GET /livez HTTP/1.1\r\n'), /^HTTP\/1\.1 408 /)

  const idle = ask('GET /livez HTTP/1.1\r\nHost: a\r\n\r\n')
  await node.readiness()
  const startMs = performance.now()
  assert.equal(await node.end('SIGTERM'), 0)
  assert.ok(performance.now() - startMs < 30_000, 'an idle connection does not delay the stop')
  assert.match(await idle, /^HTTP\/1\.1 200 /)
})

test('a request in several TLS records is served if it arrives while a large response is being written', async (t) => {
  const { node, http, open } = await secureNode(t, ['replication.n=1'])
  await node.waitReady()
  await fetch(`http://${http}/kv/b/large`, { method: 'PUT', body: 'x'.repeat(1_000_000) })
  for (let round = 0; round < 30; round++) {
    const socket = open()
    socket.write('GET /kv/b/large HTTP/1.1\r\nHost: localhost\r\n\r\n')
    let responses = ''
    let put = `PUT /kv/b/${round} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 600\r\nConnection: close\r\n\r\n${'y'.repeat(600)}`
    for await (const chunk of socket) {
      responses += chunk
      // By now the slices of the response have grown.
      if (responses.length < 200_000 || put === '') continue
      socket.setMaxSendFragment(512)
      socket.write(put)
      put = ''
    }
    assert.deepEqual(responses.match(/(?<=HTTP\/1\.1 )\d+/g), ['200', '204'])
  }
})
