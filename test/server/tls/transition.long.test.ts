import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { transportFor } from '../../../client/transport.ts'
import { newAuthority, nodeTexts, writeTexts } from './certificates.ts'
import { type Access, Load, type SecureNode, threeNodes } from './secure-cluster.ts'

const authority = await newAuthority()
const access: Access = { scheme: 'http', tls: { ca: authority.cert } }
const { nodes, directory, settled, stop } = await threeNodes(access)
const [n1, n2] = nodes
assert.ok(n1 !== undefined && n2 !== undefined)
const rootTokenFile = join(directory, 'root-token')
const tokens = `http.auth.rootTokenFile=${rootTokenFile}`
let load: Load

before(async () => {
  await writeFile(rootTokenFile, 'the-root-token-of-this-test')
  for (const node of nodes) {
    await writeTexts(node.paths, await nodeTexts(authority))
    node.spawn()
  }
  await settled()
  load = new Load(nodes)
  await load.progress()
})

after(async () => {
  await load?.stop()
  await stop()
})

async function restart(node: SecureNode, set: readonly string[]): Promise<void> {
  load.serving.delete(node)
  await load.progress()
  assert.equal(await node.end('SIGTERM'), 0)
  node.spawn([...node.tlsSettings, ...set])
  await settled()
  load.serving.add(node)
  await load.progress()
}

async function repair({ client }: SecureNode) {
  const id = await client.startRepair()
  await n1?.until('repaired', async () => (await client.repairRun(id)).state !== 'running')
  return client.repairRun(id)
}

test('an open cluster gets a secret, TLS and tokens under load without a failed request', async () => {
  const first = ['cluster.secret=old', 'cluster.acceptNoSecret=true', 'tls.allowPlain=true']
  await restart(n1, first)
  assert.equal(await n1.metric('anneal_tls_plain_connections{listener="peer"}'), 4)
  for (const node of nodes.slice(1)) await restart(node, first)
  for (const node of nodes) {
    assert.equal(await node.metric('anneal_tls_plain_connections{listener="peer"}'), 0)
  }
  const { token } = await n1.client.createToken('load', { role: 'admin' })
  Object.assign(access, { scheme: 'https', token })
  for (const node of nodes) await restart(node, [tokens, 'cluster.secret=old'])
  for (const { settings, url } of nodes) {
    assert.equal((await fetch(`http://${settings.http}/kv/load/k0`)).status, 400)
    assert.equal((await transportFor(access.tls)(`${url}/kv/load/k0`)).status, 401)
  }
})

test('the secret is changed under load, and contexts stay valid as documented', async (t) => {
  const contextOf = async (key: string) => (await n1.client.put('held', key, 'first')).context
  const useOn = (node: SecureNode, key: string, context: string) =>
    node.client.get('held', key, { context })
  const early = await contextOf('early')
  const both = [tokens, 'cluster.secret=new', 'cluster.previousSecret=old']
  await restart(n1, both)
  const during = await contextOf('during')
  assert.match(JSON.stringify(await repair(n1)), /n2 has another cluster\.secret/)
  for (const node of nodes.slice(1)) await restart(node, both)
  await useOn(n2, 'early', early)
  for (const node of nodes) await restart(node, [tokens, 'cluster.secret=new'])
  await useOn(n2, 'during', during)
  await assert.rejects(useOn(n2, 'early', early), { code: 'bad_context' })
  t.diagnostic(`${await load.stop()} requests`)
  assert.equal((await repair(n1)).state, 'done')
  for (const node of nodes) assert.deepEqual(await node.client.quarantine(), [])
})
