import assert from 'node:assert/strict'
import http from 'node:http'
import { join } from 'node:path'
import { test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { sendJson } from '../../support/http-request.ts'
import { get } from '../../support/kv-client.ts'
import { parseMetrics } from '../../support/parse-metrics.ts'
import { bodyOf, HostProcess } from './host-process.ts'

test('a host of two processes', async (t) => {
  const [host] = await HostProcess.prepare(t, 1, ['replication.n=1'])
  assert.ok(host)
  await host.run(2)
  await host.waitConnected(2)
  await host.writeKeys()
  const fromBoth = async <Body>(path: string) => (await host.fromEach(2, path)).map(bodyOf<Body>)
  const fromOwnPorts = <Body>(path: string) =>
    Promise.all([1, 2].map(async (number) => bodyOf<Body>(await get(host.urlOf(number), path))))

  await t.test('shows a backup job through every process', async () => {
    const target = join(host.settings.data, '..', 'backups')
    const started = await sendJson(host.url, 'POST', '/admin/backups', { target })
    assert.equal(started.status, 202, started.text)
    const { id } = JSON.parse(started.text)
    await host.until('has finished the backup', async () => {
      const jobs = await fromBoth<{ state: string }>(`/admin/backups/${id}`)
      return jobs.every(({ state }) => state === 'done')
    })
    for (const { jobs } of await fromBoth<{ jobs: unknown[] }>('/admin/backups'))
      assert.equal(jobs.length, 1)
    assert.equal((await host.call('/admin/backups/unknown')).status, 404)
  })

  await t.test('repairs in every process, and reports one repair', async () => {
    const { id } = await host.json<{ id: string }>('/admin/repair', 'POST')
    await host.until('has finished the repair', async () => {
      const { state } = await host.json<{ state: string }>(`/admin/repair/${id}`)
      return state !== 'running'
    })
    for (const run of await fromBoth<Record<string, unknown>>(`/admin/repair/${id}`))
      assert.deepEqual([run['id'], run['state'], run['skipped']], [id, 'done', []])
    for (const { runs } of await fromOwnPorts<{ runs: unknown[] }>('/admin/repair'))
      assert.equal(runs.length, 1)
    assert.equal((await host.call('/admin/repair/unknown')).status, 404)
  })

  await t.test('pauses, resumes and compacts every process', async () => {
    const arePaused = async () => {
      const reports = await fromOwnPorts<{ background: { state: string } }>('/admin/repair')
      return reports.map(({ background }) => background.state === 'paused')
    }
    await host.json('/admin/repair/pause', 'POST')
    assert.deepEqual(await arePaused(), [true, true])
    await host.json('/admin/repair/resume', 'POST')
    assert.deepEqual(await arePaused(), [false, false])
    await host.json('/admin/compact', 'POST')
    for (const { state } of await fromOwnPorts<{ state: string }>('/admin/compact'))
      assert.match(state, /^(running|done)$/)
  })

  await t.test('shows the metrics of both processes on the shared port', async () => {
    const nodesIn = async (url: string) => {
      const { samples } = parseMetrics((await get(url, '/metrics')).body.toString())
      const names = [...samples.keys()]
      return [...new Set(names.map((name) => /[{,]node="([^"]+)"/.exec(name)?.[1]))].sort()
    }
    assert.deepEqual(await nodesIn(host.url), ['n1', 'n1.2'])
    assert.deepEqual(await nodesIn(host.urlOf(2)), ['n1.2'])
  })

  await t.test('leads a client of the shared port to the own ports', async (t) => {
    const client = new AnnealClient({ nodes: [host.url], timeoutMs: 60_000 })
    const request = t.mock.method(http, 'request')
    let next = 0
    await host.until('gets calls at both own ports', async () => {
      await client.get('routed', `k${next++}`)
      const urls = request.mock.calls.map((call) => String(call.arguments[0]))
      return [1, 2].every((number) =>
        urls.some((url) => url.startsWith(`${host.urlOf(number)}/kv/`))
      )
    })
  })

  await t.test('is listed with its shared port by the command line', async () => {
    const { stdout } = await runAnneal(['status', '--node', host.urlOf(2)])
    assert.match(stdout.toString(), new RegExp(`^n1 .* ${host.settings.http}$`, 'm'))
  })

  await t.test('has each member asked at its own port by the command line', async () => {
    const run = await runAnneal(['repair', '--all', '--json', '--node', host.url])
    assert.equal(run.exitCode, 0, run.stderr)
    for (const { runs } of await fromOwnPorts<{ runs: unknown[] }>('/admin/repair'))
      assert.equal(runs.length, 2)
  })

  for (const [fault, signal] of [
    ['has crashed', 'SIGKILL'],
    ['hangs', 'SIGSTOP']
  ] as const) {
    await t.test(`restarts a process that ${fault}`, async () => {
      const before = host.pids
      host.signalMember('n1.2', signal)
      await host.until('has restarted n1.2', () => host.pids.get('n1.2') !== before.get('n1.2'))
      await host.waitConnected(2)
      assert.equal(host.pids.get('n1'), before.get('n1'))
      await host.assertKeys()
    })
  }

  await t.test('leaves no process behind when the supervisor is killed', async () => {
    // The processes share the pipes of the supervisor, so this waits for them too.
    await host.end('SIGKILL')
    const stopped = host.log.filter(({ msg }) => msg === 'stopped').map(({ node }) => node)
    assert.deepEqual(stopped.sort(), ['n1', 'n1.2'])
  })
})
