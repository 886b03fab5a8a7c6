import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { createAuthority } from '../../../cli/cert/authority.ts'
import { trialHandshake } from '../../../server/tls/credential-files.ts'
import { parseCredentials, readTexts } from '../../../server/tls/credentials.ts'
import { run } from '../fake-terminal.ts'

const root = await mkdtemp(join(tmpdir(), 'anneal-cert-'))
after(() => rm(root, { recursive: true, force: true }))

const create = (dir: string, ...args: string[]) =>
  run(['cert', 'create', '--dir', join(root, dir), ...args])

async function load(dir: string, name: string) {
  const path = (file: string) => join(root, dir, file)
  const files = { cert: path(`${name}.crt`), key: path(`${name}.key`), ca: path('ca.crt') }
  const credentials = parseCredentials(files, await readTexts(files))
  return { ...credentials, ...(await trialHandshake(credentials)) }
}

test('OpenSSL accepts a node certificate in both roles, and a client certificate in one', async () => {
  const hosts = 'n1=10.0.0.1,fd00::a:1,::ffff:1.2.3.4,*.example.com'
  assert.equal((await create('roles', hosts, '--host', 'lb', '--days', '7')).exitCode, 0)
  const { leaf, asServer, asClient } = await load('roles', 'n1')
  assert.deepEqual([asServer, asClient], [null, null])
  for (const ip of ['10.0.0.1', 'fd00::a:1', '::ffff:102:304', '127.0.0.1', '::1']) {
    assert.ok(leaf.checkIP(ip), ip)
  }
  for (const host of ['n1', 'a.example.com', 'lb', 'localhost']) assert.ok(leaf.checkHost(host))
  assert.equal(Math.round((leaf.validToDate.getTime() - Date.now()) / 86_400_000), 7)
  assert.match((await create('roles', '--client', 'shop')).stdout, /^Used the CA/)
  const shop = await load('roles', 'shop')
  assert.deepEqual([shop.asServer, shop.asClient], ['INVALID_PURPOSE', null])
  for (const key of ['ca.key', 'n1.key']) {
    assert.equal((await stat(join(root, 'roles', key))).mode & 0o077, 0)
  }
})

test('a certificate is replaced only on request, and keeps its hosts', async () => {
  await create('renew', 'n1=10.0.0.1,a.example')
  const before = await load('renew', 'n1')
  assert.match((await create('renew', 'n2', 'n1')).stderr, /n1\.crt exists; add --renew/)
  assert.equal((await readdir(join(root, 'renew'))).length, 4)
  // During a rotation the file has two authorities.
  const other = await createAuthority({ fromMs: 0, untilMs: Date.UTC(2051, 0) })
  assert.equal(new X509Certificate(other.cert).validToDate.getUTCFullYear(), 2051)
  const caFile = join(root, 'renew', 'ca.crt')
  await writeFile(caFile, other.cert + (await readFile(caFile, 'utf8')))
  assert.equal((await create('renew', '--renew', 'n1')).exitCode, 0)
  const { leaf, asServer } = await load('renew', 'n1')
  assert.notEqual(leaf.serialNumber, before.leaf.serialNumber)
  assert.deepEqual([leaf.subjectAltName, asServer], [before.leaf.subjectAltName, null])
  await rm(join(root, 'renew', 'ca.key'))
  assert.match((await create('renew', 'n3')).stderr, /the CA in .* cannot sign: .*ca\.key/)
})

test('wrong names and hosts are refused before anything is written', async () => {
  const wrong = [['ca'], ['../n1'], ['n1=h:8801'], ['n1='], ['n1', 'n1'], ['--client', 'a=b'], []]
  for (const args of wrong) assert.equal((await create('wrong', ...args)).exitCode, 2, `${args}`)
  await assert.rejects(readdir(join(root, 'wrong')))
})
