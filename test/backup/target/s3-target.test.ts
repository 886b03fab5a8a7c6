import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type RequestListener, type Server, type ServerResponse } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { withCaBundle } from '../../../backup/target/s3-access.ts'
import { S3Target } from '../../../backup/target/s3-target.ts'
import { newAuthority, nodeTexts } from '../../server/tls/certificates.ts'

const range = { start: 0, length: 100_000 }

async function accessTo(t: TestContext, server: Server, scheme = 'http') {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => void server.close().closeAllConnections())
  const { port } = server.address() as AddressInfo
  return { accessKeyId: 'id', secretAccessKey: 'secret', endpoint: `${scheme}://127.0.0.1:${port}` }
}

async function storeWith(t: TestContext, answer: RequestListener, silenceMs?: number) {
  return new S3Target('b', [], await accessTo(t, createServer(answer)), t.signal, silenceMs)
}

function flood(response: ServerResponse): void {
  const more = () => response.write(Buffer.alloc(65_536, '<Contents>'))
  response.on('drain', more)
  while (more());
}

test('every upload has the checksum that Object Lock requires', async (t) => {
  const store = await storeWith(t, async (request, response) => {
    const md5 = createHash('md5')
      .update(await buffer(request))
      .digest('base64')
    response.writeHead(request.headers['content-md5'] === md5 ? 200 : 400).end()
  })
  await store.write('packs/one', randomBytes(1_500_000))
  await store.write('locks/one')
})

test('a request times out if its answer never comes, stalls or trickles', async (t) => {
  const answers: RequestListener[] = [
    () => {},
    (_, response) => response.write('a'),
    (_, response) => {
      const timer = setInterval(() => response.write('a'), 10)
      response.on('close', () => clearInterval(timer))
    }
  ]
  for (const answer of answers) {
    const store = await storeWith(t, answer, 100)
    await assert.rejects(store.read('packs/one', range), /cannot read .* timed out/)
  }
})

test('an endless object, listing or refusal is cut off', async (t) => {
  const store = await storeWith(t, (_, response) => flood(response))
  assert.equal((await store.read('packs/one', range))?.length, range.length)
  await assert.rejects(store.list('packs'), /does not answer like S3/)
  const refusing = await storeWith(t, (_, response) => flood(response.writeHead(403)))
  await assert.rejects(refusing.list('packs'), /answered 403/)
  let files = 0
  const crowded = await storeWith(t, (_, response) => {
    const entries = Array.from({ length: 1000 }, () => `<Contents><Key>${files++}</Key></Contents>`)
    const next = `<IsTruncated>true</IsTruncated><NextContinuationToken>${files}</NextContinuationToken>`
    response.end(`<ListBucketResult>${entries.join('')}${next}</ListBucketResult>`)
  })
  await assert.rejects(crowded.list('locks'), /more than 10000 files/)
})

test('an empty answer, a web page or a part of a listing is not taken for a listing', async (t) => {
  const part = '<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>a</Key></Contents>'
  for (const page of ['', '<html><body>Welcome</body></html>', part]) {
    const store = await storeWith(t, (_, response) => response.end(page))
    await assert.rejects(store.list('packs'), /does not answer like S3/)
  }
})

test("without keys, the container's role signs the requests", async (t) => {
  const role = {
    AccessKeyId: 'role',
    SecretAccessKey: 's',
    Token: 't',
    Expiration: '2999-01-01T00:00:00Z'
  }
  const server = createServer(({ url, headers }, response) =>
    response.end(url === '/role' ? JSON.stringify(role) : headers.authorization)
  )
  const { endpoint } = await accessTo(t, server)
  t.mock.property(process, 'env', {
    HOME: '/nonexistent',
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${endpoint}/role`
  })
  const store = new S3Target('b', [], { endpoint }, t.signal)
  assert.match(String(await store.read('packs/one', range)), /Credential=role\//)
})

test('AWS_CA_BUNDLE names the authority of the store', async (t) => {
  const { cert, key, ca } = await nodeTexts(await newAuthority())
  const server = createSecureServer({ cert, key }, (_, response) => response.end('content'))
  const access = await accessTo(t, server, 'https')
  const trusting = withCaBundle(access, { AWS_CA_BUNDLE: 'ca.pem' }, () => ca)
  assert.equal(
    String(await new S3Target('b', [], trusting, t.signal).read('packs/one', range)),
    'content'
  )
  // A cancelled job still deletes, but makes only one attempt.
  const distrusting = new S3Target('b', [], access, AbortSignal.abort())
  await assert.rejects(distrusting.remove('packs/one'), /set AWS_CA_BUNDLE/)
})
