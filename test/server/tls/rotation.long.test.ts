import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { after, before, test } from 'node:test'
import { type ConnectionOptions, connect } from 'node:tls'
import { parseAddress } from '../../../server/config/address.ts'
import { createGrpcTransport } from '../../../server/peers/grpc/transport.ts'
import {
  decodeHandshake,
  encodeHandshake,
  spokenVersions
} from '../../../server/peers/handshake.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { createGreeting } from '../peers/greetings.ts'
import { noDialEvents } from '../peers/grpc/connect.ts'
import {
  brokenTexts,
  dayMs,
  days,
  newAuthority,
  nodeTexts,
  pathsIn,
  peerEndpoint,
  writeTexts
} from './certificates.ts'
import { type Access, Load, type SecureNode, threeNodes } from './secure-cluster.ts'

const [oldCa, newCa] = [await newAuthority(), await newAuthority()]
const bothCas = oldCa.cert + newCa.cert
const access: Access = { scheme: 'https', tls: { ca: bothCas } }
const { nodes, directory, settled, stop } = await threeNodes(access)
const [n1, , n3] = nodes
assert.ok(n1 !== undefined && n3 !== undefined)
const trusted = pathsIn(directory, 'client')
const env = { ANNEAL_NODE: n1.url, ANNEAL_CACERT: trusted.ca }
let load: Load

before(async () => {
  await writeTexts(trusted, { ca: bothCas })
  for (const node of nodes) {
    await writeTexts(node.paths, await nodeTexts(oldCa))
    node.spawn(node.tlsSettings)
  }
  await settled()
  load = new Load(nodes)
})

after(async () => {
  await load?.stop()
  await stop()
})

/** Returns the serial number that a listener shows, and whether it then talks to the dialer. */
async function visit(address: string, options: ConnectionOptions) {
  const socket = connect({ ...parseAddress(address), ca: bothCas, ...options })
  await once(socket, 'secureConnect')
  const serial = socket.getPeerX509Certificate()?.serialNumber
  socket.write('GET /livez HTTP/1.1\r\nHost: x\r\n\r\n')
  const isServed = await new Promise<boolean>((resolve) => {
    socket.once('data', () => resolve(true))
    socket.on('error', () => {}).once('close', () => resolve(false))
  })
  socket.destroy()
  return { serial, isServed }
}

async function shows({ settings }: SecureNode, texts: { cert: string; key: string }) {
  const visits = await Promise.all([settings.http, settings.peer].map((at) => visit(at, texts)))
  return visits.every(({ serial }) => serial === new X509Certificate(texts.cert).serialNumber)
}

/** Resolves once `anneal doctor` on another node reports this. */
async function reported(pattern: RegExp): Promise<void> {
  const doctor = ['doctor', '--data', directory, '--node', `${n3?.url}`]
  const says = async () => pattern.test(`${(await runAnneal(doctor, { env })).stdout}`)
  await n3?.until(`reports ${pattern}`, says)
}

test('a stranger gets nothing from the peer port, and old protocols are refused', async () => {
  const { peer, http } = n1.settings
  const expired = await nodeTexts(oldCa, days(-2, -1))
  for (const { cert, key } of [{ cert: '', key: '' }, await nodeTexts(newCa), expired]) {
    assert.equal((await visit(peer, { cert, key })).isServed, false)
  }
  await assert.rejects(fetch(`http://${peer}`))
  const plain = await fetch(`http://${http}/kv/load/k0`)
  assert.equal(plain.status, 400)
  assert.match(await plain.text(), /takes only HTTPS/)
  const old = { minVersion: 'TLSv1', ciphers: 'DEFAULT@SECLEVEL=0' } as const
  await assert.rejects(visit(http, { ...old, maxVersion: 'TLSv1.1' }), /protocol version/)
  const cbc = { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-SHA256' } as const
  await assert.rejects(visit(http, cbc), /handshake failure/)
  assert.ok((await visit(http, { maxVersion: 'TLSv1.2' })).isServed)
  const lines = n1.log.filter(({ msg }) => msg === 'TLS connection refused')
  assert.equal(lines.length, 2, 'each listener logs one refusal a minute')
  await load.progress()
})

test('new certificates are reloaded without a signal, and their expiry is reported', async () => {
  const renewed = await Promise.all(
    nodes.map(async (node) => ({ node, texts: await nodeTexts(oldCa, days(-1, 5)) }))
  )
  for (const { node, texts } of renewed) await writeTexts(node.paths, texts)
  for (const { node, texts } of renewed) await node.until('renewed', () => shows(node, texts), 60)
  const seconds = await n1.metric('anneal_tls_certificate_expiry_seconds{listener="peer"}')
  assert.equal(Math.round((seconds * 1000) / dayMs), 5)
  await reported(/the certificate of n1 expires within 5 days/)
  await load.progress()
})

test('expired, half-written and wrong files leave the old ones in force, and the operator is told', async () => {
  const good = await nodeTexts(oldCa)
  await writeTexts(n1.paths, good)
  await n1.until('renewed', () => n1.reload().then(() => shows(n1, good)))
  for (const { texts, reason } of (await brokenTexts(oldCa, good)).slice(0, 5)) {
    await writeTexts(n1.paths, texts)
    const isTold = async () => (await n1.reload()).every((line) => reason.test(`${line['reason']}`))
    await n1.until(`logged ${reason}`, isTold)
    assert.equal(await n1.metric('anneal_tls_reload_failed'), 1)
    assert.ok(await shows(n1, good))
    await load.progress()
  }
  await reported(/n1 still uses its earlier TLS files: .*incomplete/)
  await writeTexts(n1.paths, good)
  await n1.until('recovered', async () => (await n1.metric('anneal_tls_reload_failed')) === 0)
})

test('the CA is rotated under load without a failed request or a lost link', async (t) => {
  const steps = [
    () => ({ ca: bothCas }),
    async () => ({ ...(await nodeTexts(newCa)), ca: bothCas })
  ]
  for (const step of [...steps, () => ({ ca: newCa.cert })]) {
    for (const node of nodes) {
      await writeTexts(node.paths, await step())
      await node.reload()
      await load.progress()
    }
  }
  for (const node of nodes) {
    assert.equal(await node.metric('anneal_tls_reload_failed'), 0)
    assert.equal(
      (await visit(node.settings.peer, { ...(await nodeTexts(oldCa)), ca: bothCas })).isServed,
      false
    )
    assert.ok((await visit(node.settings.peer, await nodeTexts(newCa))).isServed)
    assert.ok(!node.log.some(({ msg }) => msg === 'peer is down'))
  }
  t.diagnostic(`${await load.stop()} requests`)
})

test('a node with a certificate of the old CA says why it has no peers', async () => {
  await n3.end('SIGTERM')
  await writeTexts(n3.paths, await nodeTexts(oldCa))
  const from = n3.log.length
  n3.spawn([...n3.tlsSettings, 'tls.allowPlain=true'])
  const { detail } = await n3.logged(/peer refused/, from)
  assert.match(String(detail), /the peer's certificate is refused .* shown "CN=node" .* CA file/)
  await writeTexts(n3.paths, await nodeTexts(newCa))
  await n3.reload()
  await settled()
})

test('a node does not start with broken files', async () => {
  await n3.end('SIGTERM')
  await writeTexts(n3.paths, await nodeTexts(newCa, days(-2, -1)))
  n3.spawn(n3.tlsSettings)
  assert.equal(await n3.ended, 2)
  assert.match(n3.lastLines(), /n3\.crt expired at /)
})

test('a certificate without the secret learns nothing, even while a member is down', async () => {
  const seesDown = async () => (await n1.client.status()).cluster.members.some(({ up }) => !up)
  await n1.until('sees n3 down', seesDown)
  const tls = await peerEndpoint(newCa)
  const transport = createGrpcTransport({ tls })
  const greeting = createGreeting({
    ...spokenVersions,
    clusterName: 'guess',
    nodeId: 'stranger',
    nonce: Buffer.alloc(16),
    process: Buffer.alloc(16)
  })
  const connection = transport.dial(n1.settings.peer, 'small', noDialEvents)
  await connection.send(encodeHandshake({ case: 'hello', value: greeting }))
  const answer = decodeHandshake((await connection.receive()) ?? assert.fail('no answer'))
  connection.close('done')
  assert.ok(answer.case === 'refused')
  assert.doesNotMatch(answer.value.detail, /n1|anneal/)
  assert.equal(answer.value.code, 'secret')
})

test('with clientAuth, only the probes work without a certificate', async () => {
  await writeTexts(n3.paths, await nodeTexts(newCa))
  await n3.start([...n3.tlsSettings, 'http.tls.clientAuth=true'])
  const refused = { status: 401, code: 'unauthenticated' }
  // The second connection of one client resumes the session of the first.
  const { client } = n3
  await assert.rejects(client.status(), refused)
  await Promise.all([1, 2, 3].map(() => assert.rejects(client.get('load', 'k0'), refused)))
  access.tls = { ...(await nodeTexts(oldCa, { hosts: [] })), ca: bothCas }
  await assert.rejects(n3.client.get('load', 'k0'), /client certificate is refused/)
  await writeTexts(trusted, await nodeTexts(newCa, { hosts: [] }))
  const certified = { ...env, ANNEAL_CLIENT_CERT: trusted.cert, ANNEAL_CLIENT_KEY: trusted.key }
  const get = ['get', 'load', 'k0', '--node', n3.url]
  assert.match((await runAnneal(get, { env: certified })).stdout.toString(), /^\d+/)
  assert.match((await runAnneal(get, { env })).stderr, /ANNEAL_CLIENT_CERT/)
  assert.match((await runAnneal(get)).stderr, /not trusted; set ANNEAL_CACERT/)
  const missing = await runAnneal(get, { env: { ANNEAL_CACERT: 'nowhere.crt' } })
  assert.match(missing.stderr, /^anneal: ANNEAL_CACERT cannot be read: .*nowhere\.crt'\n$/)
})
