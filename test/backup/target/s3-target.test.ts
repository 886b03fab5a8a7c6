import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer, type RequestListener, type Server, type ServerResponse } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { openJobArchive } from '../../../backup/open-job-archive.ts'
import { type S3Access, s3AccessOf, withCaBundle } from '../../../backup/target/s3-access.ts'
import { withProfile } from '../../../backup/target/s3-profile.ts'
import { S3Target } from '../../../backup/target/s3-target.ts'
import { ArchivedFile } from '../../../backup/target/target.ts'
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

const refusal = (code: string) => `<Error><Code>${code}</Code><Message>no</Message></Error>`

test('an upload is sent again, whole, after an error that the SDK knows as transient', async (t) => {
  const content = randomBytes(1_500_000)
  const codes = ['RequestTimeout', 'SlowDown']
  const received: Buffer[] = []
  const store = await storeWith(t, async (request, response) => {
    received.push(await buffer(request))
    const code = codes.shift()
    response.writeHead(code ? 400 : 200).end(code && refusal(code))
  })
  await store.write('packs/one', content)
  assert.deepEqual(
    received.map((body) => body.equals(content)),
    [true, true, true]
  )
})

test('a file in an archive tier is told apart from other refusals', async (t) => {
  const store = await storeWith(t, (_, response) =>
    response.writeHead(403).end(refusal('InvalidObjectState'))
  )
  await assert.rejects(store.read('packs/one', range), ArchivedFile)
})

test('a delete marker shows that the bucket is versioned', async (t) => {
  for (const headers of [{}, { 'x-amz-delete-marker': 'true' }]) {
    const store = await storeWith(t, (_, response) => response.writeHead(204, headers).end())
    await store.remove('packs/one')
    assert.equal(store.keepsDeleted, 'x-amz-delete-marker' in headers)
  }
})

test('the profile gives the region and the addressing style, unless variables do', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'anneal-profile-'))
  t.after(() => rm(folder, { recursive: true }))
  const file = join(folder, 'config')
  await writeFile(file, '[profile shop]\nregion = eu-north-1\ns3 =\n  addressing_style = virtual\n')
  t.mock.property(process, 'env', { HOME: folder, AWS_CONFIG_FILE: file, AWS_PROFILE: 'shop' })
  assert.deepEqual(await withProfile(s3AccessOf({})), { region: 'eu-north-1', pathStyle: false })
  const given = s3AccessOf({ AWS_REGION: 'eu-west-1', AWS_S3_FORCE_PATH_STYLE: 'TRUE' })
  assert.deepEqual(await withProfile(given), { region: 'eu-west-1', pathStyle: true })
})

test('the endpoint comes from a variable, or else from the profile', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'anneal-profile-'))
  t.after(() => rm(folder, { recursive: true }))
  const file = join(folder, 'config')
  t.mock.property(process, 'env', { HOME: folder, AWS_CONFIG_FILE: file })
  const [meant, other] = ['http://127.0.0.1:1', 'http://127.0.0.1:2']
  const forS3 = `s3 =\n  endpoint_url = ${meant}`
  const profiles = [
    `endpoint_url = ${meant}`,
    `endpoint_url = ${other}\n${forS3}`,
    `endpoint_url = ${other}\nservices = own\n[services own]\n${forS3}`
  ]
  for (const profile of profiles) {
    await writeFile(file, `[default]\n${profile}\n`)
    assert.equal((await withProfile(s3AccessOf({}))).endpoint, meant, profile)
  }
  assert.equal((await withProfile(s3AccessOf({ AWS_ENDPOINT: other }))).endpoint, other)

  // The keys of a request do not go to the store of the node's profile.
  const opened: S3Access[] = []
  const openTarget = (name: string, access: S3Access) => ({ name, index: opened.push(access) })
  const node = { settings: {}, environment: {}, knownTargets: new Map(), ports: { openTarget } }
  const request = { target: 's3://backups', unencrypted: true }
  for (const s3 of [undefined, { accessKeyId: 'id', secretAccessKey: 'key' }])
    openJobArchive(node as never, 'create', { ...request, s3 }, t.signal)
  const completed = await Promise.all(opened.map(withProfile))
  assert.deepEqual(
    completed.map(({ endpoint }) => endpoint),
    [meant, undefined]
  )
})
