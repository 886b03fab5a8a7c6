import assert from 'node:assert/strict'
import { once } from 'node:events'
import { rm, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { parseAddress } from '../../../server/config/address.ts'
import { canSharePorts } from '../../../server/config/processes.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { rootToken } from '../../processes/harness/root-token.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { HostProcess } from '../supervisor/host-process.ts'
import { newAuthority, nodeTexts, pathsIn, writeTexts } from '../tls/certificates.ts'

/** Returns a stopped node without protections, and the settings that turn each of them on. */
async function plannedNode(t: TestContext) {
  const set = ['cluster.foundingDelayMs=0', 'http.drainMs=0']
  const cluster = await ClusterProcess.plan({ nodes: 1, partitions: 8, set })
  t.after(() => cluster.stop())
  const tokenFile = join(cluster.directory, 'root-token')
  await writeFile(tokenFile, rootToken)
  const paths = pathsIn(cluster.directory, 'node')
  await writeTexts(paths, await nodeTexts(await newAuthority()))
  const tlsOf = (listener: string) =>
    Object.entries(paths).map(([name, path]) => `${listener}.tls.${name}=${path}`)
  const node = cluster.node(1)
  return {
    node,
    tokens: [`http.auth.rootTokenFile=${tokenFile}`],
    clientTls: tlsOf('http'),
    peerTls: tlsOf('peer'),
    remove: (file: string) => rm(join(node.settings.data, file))
  }
}

async function serveOnce(node: ServerProcess, set: readonly string[]): Promise<void> {
  node.log.length = 0
  node.spawn(set)
  await node.logged(/^serving$/)
  assert.equal(await node.end('SIGTERM'), 0)
}

/** Checks that the node refuses its settings without serving, and returns the files that it names. */
async function refusal(node: ServerProcess, set: readonly string[]): Promise<string[]> {
  node.log.length = 0
  await assert.rejects(node.start(set), /ended \(2\)/)
  const said = node.log.map(({ msg }) => msg)
  assert.ok(!said.includes('serving'))
  return said.join('\n').match(/requires-[\w-]+/g) ?? []
}

async function createToken(node: ServerProcess, set: readonly string[], name: string) {
  await node.start(set)
  await new AnnealClient({ nodes: [node.url], token: rootToken }).createToken(name, {})
  await node.end('SIGTERM')
}

test('a directory gives up each protection only once its file is deleted', async (t) => {
  const { node, tokens, clientTls, peerTls, remove } = await plannedNode(t)
  await serveOnce(node, [...tokens, ...clientTls, ...peerTls, 'http.tls.clientAuth=true'])
  assert.deepEqual(await refusal(node, ['http.auth.open=true', 'cluster.insecure=true']), [
    'requires-tokens',
    'requires-client-tls',
    'requires-peer-tls',
    'requires-client-certificates'
  ])
  await remove('requires-client-certificates')
  await remove('requires-client-tls')
  assert.deepEqual(await refusal(node, peerTls), ['requires-tokens'])
  await serveOnce(node, [...tokens, ...peerTls])
})

test('a directory without a record is protected by the records of its cluster', async (t) => {
  const { node, tokens, remove } = await plannedNode(t)
  await createToken(node, [], 'made-while-open')
  await serveOnce(node, [])
  await createToken(node, tokens, 'made-by-root')
  // A clone has neither file.
  await remove('requires-tokens')
  await remove('had-tokens')
  for (const _ of [1, 2]) assert.deepEqual(await refusal(node, []), ['requires-tokens'])

  await remove('requires-tokens')
  await serveOnce(node, [])
  await serveOnce(node, tokens)
  assert.deepEqual(await refusal(node, []), ['requires-tokens'])
})

async function securedCluster(t: TestContext, more: readonly string[] = []) {
  const { tokens } = await plannedNode(t)
  const set = ['http.drainMs=0', ...more]
  const cluster = await ClusterProcess.plan({ nodes: 3, partitions: 8, servesRedis: true, set })
  t.after(() => cluster.stop())
  await Promise.all(cluster.nodes.map((node) => node.start(tokens)))
  const client = new AnnealClient({ nodes: cluster.urls, token: rootToken })
  await client.put('b', 'k', 'secret')
  return { cluster, client }
}

async function startWiped(node: ServerProcess): Promise<void> {
  await node.end('SIGKILL')
  await rm(node.settings.data, { recursive: true })
  await node.start([])
}

async function assertClosed(node: ServerProcess): Promise<void> {
  assert.equal((await fetch(`${node.url}/readyz?quorum`)).status, 503)
  for (const path of ['/kv/b/k', '/admin/keys/b/k', '/metrics']) {
    const answer = await fetch(`${node.url}${path}`)
    assert.equal(answer.status, 503, path)
    assert.match(await answer.text(), /cluster that requires tokens/)
  }
  const socket = connect(parseAddress(node.settings.redis ?? ''))
  socket.write('GET k\r\n')
  assert.match(`${await once(socket, 'data')}`, /^-LOADING .*requires tokens/)
  socket.destroy()
}

test('a member that has lost its disk and its root token serves no client, until all have given tokens up', async (t) => {
  const { cluster, client } = await securedCluster(t)
  const wiped = cluster.node(3)
  await startWiped(wiped)
  await assertClosed(wiped)
  await wiped.end('SIGKILL')
  assert.deepEqual(await refusal(wiped, []), ['requires-tokens'])

  await client.createToken('application', {})
  for (const node of cluster.nodes.toReversed()) {
    await node.end('SIGTERM')
    await rm(join(node.settings.data, 'requires-tokens'))
    await node.start([])
  }
  await startWiped(wiped)
  assert.equal(await (await fetch(`${wiped.url}/kv/b/k`)).text(), 'secret')
})

test('an initial member that has never had the root token serves no client', async (t) => {
  const { tokens } = await plannedNode(t)
  const cluster = await ClusterProcess.plan({ nodes: 3, partitions: 8, servesRedis: true })
  t.after(() => cluster.stop())
  await Promise.all(cluster.nodes.map((node) => node.start(node.id === 'n1' ? [] : tokens)))
  await new AnnealClient({ nodes: [cluster.node(2).url], token: rootToken }).put('b', 'k', 'secret')
  await assertClosed(cluster.node(1))
})

test('at the last feature level, the greetings show that the cluster needs tokens', async (t) => {
  const { cluster, client } = await securedCluster(t, ['cluster.maxFeatureLevel=4'])
  await assert.rejects(client.createToken('prometheus', { role: 'metrics' }), /feature level 5/)
  await startWiped(cluster.node(3))
  await assertClosed(cluster.node(3))
})

test('the other members serve while the first one needs tokens, and a move to TLS that never became ready can be undone', async (t) => {
  const { tokens, clientTls, peerTls } = await plannedNode(t)
  const cluster = await ClusterProcess.start({ nodes: 2, partitions: 8, set: ['http.drainMs=0'] })
  t.after(() => cluster.stop())
  const [other, moved] = [cluster.node(1), cluster.node(2)]
  await moved.end('SIGTERM')
  const from = moved.log.length
  moved.spawn([...tokens, ...clientTls, ...peerTls])
  await moved.logged(/^peer refused$/, from)
  await moved.end('SIGTERM')
  await moved.start([])
  assert.equal((await fetch(`${moved.url}/buckets`)).status, 200)

  await moved.end('SIGTERM')
  await moved.start(tokens)
  await cluster.settled()
  // A change of the tokens brings the other member all records.
  await new AnnealClient({ nodes: [other.url] }).createToken('application', {})
  assert.equal((await fetch(`${other.url}/buckets`)).status, 200)
})

test('a host of several processes refuses too', { skip: !canSharePorts }, async (t) => {
  const { tokens } = await plannedNode(t)
  const [host = assert.fail()] = await HostProcess.prepare(t, 1, ['cluster.foundingDelayMs=0'])
  await serveOnce(host, tokens)
  assert.deepEqual(await refusal(host, ['node.processes=2']), ['requires-tokens'])
})

test('a start that cannot read its root token does not secure the directory', async (t) => {
  const { node } = await plannedNode(t)
  await assert.rejects(node.start(['http.auth.rootTokenFile=/nowhere']), /ended \(1\)/)
  await serveOnce(node, [])
})
