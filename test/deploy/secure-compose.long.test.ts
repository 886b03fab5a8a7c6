import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { transportFor } from '../../client/transport.ts'
import { freePorts } from '../processes/harness/free-ports.ts'
import { program } from '../processes/harness/program.ts'
import { ServerProcess } from '../processes/harness/server-process.ts'
import { runCommand, tryCommand } from './container-command.ts'
import { readOnlyYaml } from './yaml-document.ts'

const plain = readOnlyYaml('docker-compose.yml').at('services')
const secure = readOnlyYaml('docker-compose.secure.yml').at('services')

test('every node of the plain file is secured, and no service but the setup gets the key of the CA', () => {
  for (const name of plain.keys.filter((one) => one.startsWith('n'))) {
    assert.equal(secure.at(name, 'extends', 'service').text, name)
    assert.deepEqual(secure.at(name, 'environment').record, secure.at('n1', 'environment').record)
    assert.ok(secure.at('setup', 'environment', 'HOSTS').text.split(',').includes(name))
  }
  const holders = secure.keys.filter((name) =>
    `${secure.at(name, 'volumes').value}`.includes('authority')
  )
  assert.deepEqual(holders, ['setup'])
})

test('the scripts and settings of the secure file work, with folders in place of its volumes', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'anneal-compose-'))
  const [http, peer] = await freePorts(2)
  const local = (text: string) =>
    text
      .replaceAll(/\/(authority|credentials|scrape)\b/g, `${root}$&`)
      .replaceAll(/(localhost|n1):8801/g, `localhost:${http}`)
      .replaceAll('$$', '$')
  const environmentOf = (service: string) => ({
    ...JSON.parse(local(JSON.stringify(secure.at(service, 'environment').record))),
    PATH: `${root}:${dirname(process.execPath)}:${process.env['PATH']}`,
    XDG_CACHE_HOME: root
  })
  const job = (service: string, more = {}) =>
    runCommand(secure.at(service, 'entrypoint').texts.map(local), {
      ...environmentOf(service),
      ...more
    })
  const read = (path: string) => readFile(local(path), 'utf8')
  await writeFile(join(root, 'anneal'), `#!/bin/sh\nexec node '${program}' "$@"\n`, { mode: 0o755 })
  for (const volume of ['authority', 'credentials', 'scrape']) await mkdir(join(root, volume))

  const kept = () =>
    Promise.all(
      ['ca.crt', 'cluster-secret', 'root-token'].map((name) => read(`/credentials/${name}`))
    )
  await job('setup', { HOSTS: 'n1' })
  const first = await kept()
  await job('setup', { HOSTS: 'n1' })
  assert.deepEqual(await kept(), first)

  const addresses = { http: `127.0.0.1:${http}`, peer: `127.0.0.1:${peer}`, seeds: [] }
  const env = environmentOf('n1')
  const node = new ServerProcess({ id: 'n1', data: join(root, 'n1'), ...addresses, env })
  t.after(() => node.end('SIGKILL').then(() => rm(root, { recursive: true })))
  const [, ...check] = secure.at('n1', 'healthcheck', 'test').texts.map(local)
  const isHealthy = async () => (await tryCommand(check, env)).code === 0
  assert.equal(await isHealthy(), false)
  node.spawn(['replication.n=1'])
  await node.logged(/^serving$/)
  await node.until('is healthy', isHealthy)

  await job('scrape-token')
  const scrape = readOnlyYaml('deploy/prometheus/prometheus.secure.yml').at('scrape_configs', 0)
  const send = transportFor({ ca: await read(scrape.at('tls_config', 'ca_file').text) })
  const token = await read(scrape.at('authorization', 'credentials_file').text)
  const headers = new Map([['authorization', `Bearer ${token.trim()}`]])
  const statusOf = async (path: string, options = {}) =>
    (await send(local(`https://localhost:8801${path}`), options)).status
  assert.equal(await statusOf('/metrics'), 401)
  assert.equal(await statusOf('/metrics', { headers }), 200)
  for (const path of ['/kv/cart/alice', '/admin/status'])
    assert.equal(await statusOf(path, { headers }), 403)
  await job('scrape-token')
  assert.equal(await read('/scrape/token'), token)
})
