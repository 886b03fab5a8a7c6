import assert from 'node:assert/strict'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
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

test('a directory without a record is protected by the tokens of a secured cluster', async (t) => {
  const { node, tokens, remove } = await plannedNode(t)
  await createToken(node, [], 'made-while-open')
  await serveOnce(node, [])
  await createToken(node, tokens, 'made-by-root')
  // The directory is now as 0.8.0 leaves it.
  await remove('requires-tokens')
  await remove('had-tokens')
  for (const _ of [1, 2]) assert.deepEqual(await refusal(node, []), ['requires-tokens'])

  await remove('requires-tokens')
  await serveOnce(node, [])
  await serveOnce(node, tokens)
  assert.deepEqual(await refusal(node, []), ['requires-tokens'])
})

test('a member that has lost its disk and its root token serves no client', async (t) => {
  const { tokens } = await plannedNode(t)
  const cluster = await ClusterProcess.plan({ nodes: 3, partitions: 8, set: ['http.drainMs=0'] })
  t.after(() => cluster.stop())
  await Promise.all(cluster.nodes.map((node) => node.start(tokens)))
  const client = new AnnealClient({ nodes: cluster.urls, token: rootToken })
  await client.createToken('application', {})
  await client.put('b', 'k', 'secret')
  const wiped = cluster.node(3)
  await wiped.end('SIGTERM')
  await rm(wiped.settings.data, { recursive: true })
  await wiped.start([])
  const answer = await fetch(`${wiped.url}/kv/b/k`)
  assert.equal(answer.status, 503)
  assert.match(await answer.text(), /requires tokens/)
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
