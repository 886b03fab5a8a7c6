/** Runs the clients behind a real nginx: with the documented set-up, and with the usual one, which normalizes paths. */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { freePorts } from '../processes/harness/free-ports.ts'
import { pythonAdapter, typescriptAdapter } from './adapters.ts'
import { has } from './scenarios.ts'

const root = join(import.meta.dirname, '../..')
const python = join(root, 'node_modules/.cache/python-client/bin/python')
const skip =
  (spawnSync('nginx', ['-v']).status !== 0 && 'NOT TRIED: nginx is not installed') ||
  (!existsSync(python) && 'NOT TRIED: run test/client/python/check.sh')
const hostileNames = [
  ...['.', '..', '../victim/k', '../../buckets/victim', '../../../../x', '..\\victim\\k', '..;/k'],
  ...['k', '/k', './k', 'k/', 'a//k', 'a/../k', 'k/touch', 'k?w=1', 'k#', '%2F', '~2F', '~/'],
  ...['a b+c', 'a\r\nb\0', '🦕', '/'.repeat(1000)]
]

describe('behind nginx', { skip }, () => {
  const clients = {
    TypeScript: typescriptAdapter(),
    'blocking Python': pythonAdapter(python, 'blocking'),
    'asyncio Python': pythonAdapter(python, 'asyncio')
  }
  const urls = { documented: '', usual: '' }
  let cluster: ClusterProcess
  let nginx: ChildProcess

  before(async () => {
    cluster = await ClusterProcess.start({ nodes: 1, set: ['replication.n=1'] })
    const [documentedPort, usualPort, deadPort] = await freePorts(3)
    const { url } = cluster.node(1)
    const { host } = new URL(url)
    const documented = readFileSync(join(root, 'deploy/nginx/anneal.conf'), 'utf8')
      .replaceAll(':8802', `:${deadPort}`)
      .replaceAll(/127\.0\.0\.1:880\d\b/g, host)
      .replace(':8080', `:${documentedPort}`)
    const usual = `server { listen 127.0.0.1:${usualPort}; location /anneal/ { proxy_pass ${url}/; proxy_buffering off; } }`
    const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
      .map((kind) => `${kind}_temp_path ${kind};`)
      .join(' ')
    const main = 'daemon off; master_process off; pid nginx.pid; events {}'
    const file = join(cluster.directory, 'nginx.conf')
    writeFileSync(file, `${main} http { access_log off; ${paths}\n${documented} ${usual} }`)
    nginx = spawn('nginx', ['-e', 'stderr', '-p', cluster.directory, '-c', file], {
      stdio: 'inherit'
    })
    urls.documented = `http://127.0.0.1:${documentedPort}/anneal`
    urls.usual = `http://127.0.0.1:${usualPort}/anneal`
    while (!(await fetch(`${urls.usual}/livez`).catch(() => null))?.ok) {
      assert.equal(nginx.exitCode, null, 'nginx has ended')
      await setTimeout(20)
    }
  })

  after(async () => {
    for (const client of Object.values(clients)) client.stop()
    if (nginx?.kill('SIGKILL')) await once(nginx, 'exit')
    await cluster?.stop()
  })

  for (const [client, { ask }] of Object.entries(clients)) {
    for (const setUp of ['documented', 'usual'] as const) {
      test(`${client} reaches any key and no other, with the ${setUp} set-up`, async () => {
        const bucket = `${client} ${setUp}`
        await ask('connect', [setUp === 'usual' ? urls.usual : `${urls.documented}/n1`])
        await ask('set_bucket', ['victim'], { type: 'lww' })
        await ask('put', ['victim', 'k', 'secret'])
        await ask('set_bucket', [bucket], { type: 'consistent' })

        for (const key of hostileNames) {
          has(await ask('get', [bucket, key]), { kind: 'missing' })
          has(await ask('increment', [bucket, key, 1]), { value: '1' })
        }
        assert.deepEqual((await ask('keys', [bucket])).sort(), hostileNames.toSorted())
        for (const key of hostileNames) await ask('delete', [bucket, key])
        assert.deepEqual(await ask('keys', [bucket]), [])
        for (const name of ['/victim', 'x/../victim', '..']) {
          assert.deepEqual(await ask('keys', [name]), [])
          await ask('drop_bucket', [name])
        }

        has(await ask('get', ['victim', 'k']), { value: 'secret' })
      })
    }

    test(`${client} turns away from a dead node, with the documented set-up`, async () => {
      await ask('connect', [`${urls.documented}/n2`, `${urls.documented}/n3`])
      for (let i = 0; i < 4; i++) has(await ask('get', ['empty', 'k']), { kind: 'missing' })
      assert.equal((await fetch(`${urls.documented}/n2/livez`)).status, 502)
    })

    test(`${client} writes the largest value and watches, with the documented set-up`, async () => {
      const bucket = `${client}/watched`
      const value = 'x'.repeat(1024 * 1024)
      await ask('connect', [urls.documented])
      await ask('watch', [bucket])
      has(await ask('next'), { kind: 'synced' })
      await ask('batch', [['put', bucket, 'k', value]])
      has(await ask('next'), { kind: 'put', key: 'k', value })
    })
  }

  test('the documented set-up passes on the encoded slashes of other clients', async () => {
    const path = '/kv/by-hand/..%2Fvictim%2F%2Fk'
    await fetch(urls.documented + path, { method: 'PUT', body: 'mine' })
    assert.equal(await (await fetch(cluster.node(1).url + path)).text(), 'mine')
  })

  test('the documented set-up refuses a path that enters it only by normalization', async () => {
    const response = await fetch(`${urls.documented.replace('/anneal', '/x%2F..%2Fanneal')}/livez`)
    assert.equal(response.status, 400)
  })
})
