import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { HostProcess } from '../server/supervisor/host-process.ts'
import { send } from '../support/http-request.ts'
import { PrometheusProcess } from './prometheus/prometheus-process.ts'
import { hurriedRules, rules } from './prometheus/rules.ts'

const skip =
  spawnSync('prometheus', ['--version']).status !== 0 && 'NOT TRIED: prometheus is not installed'

test('the shared port gives every rule what the own ports give it', { skip }, async (t) => {
  const [host] = await HostProcess.prepare(t, 1, ['replication.n=1'])
  assert.ok(host)
  await host.run(2)
  await host.waitConnected(2)
  const watch = async (...urls: string[]) => {
    const targets = urls.map((url) => new URL(url).host)
    const prometheus = await PrometheusProcess.start(targets, hurriedRules())
    t.after(() => prometheus.stop())
    return prometheus
  }
  const shared = await watch(host.url)
  const own = await watch(host.urlOf(1), host.urlOf(2))

  // `anneal:up` and `anneal:host_down` have a series for each target.
  const query =
    'count by (__name__, node) ({__name__=~"anneal.*", __name__!~"anneal:(up|host_down)"})'
  const seriesIn = async (prometheus: PrometheusProcess) =>
    (await prometheus.query(query)).map(({ metric }) => JSON.stringify(metric)).sort()
  await shared.until('both have the same metrics and records of each process', async () => {
    const series = await seriesIn(own)
    assert.ok(series.some((one) => one.includes('anneal:rows_behind')))
    assert.deepEqual(await seriesIn(shared), series)
    return true
  })
  for (const { expr } of rules) await shared.query(expr)
  const reached = await shared.query('anneal:members_reached')
  assert.deepEqual(
    reached.map(({ value }) => value[1]),
    ['2', '2']
  )
})

test('a node answers to the names in the job of the guide', async (t) => {
  const [host] = await HostProcess.prepare(t, 1, ['replication.n=1'])
  assert.ok(host)
  await host.run(1)
  const guide = readFileSync(new URL('../../docs/how-to/monitor.md', import.meta.url), 'utf8')
  const targets = /targets: \[(.+)\]/.exec(guide)?.[1]?.replaceAll("'", '').split(', ') ?? []
  assert.equal(targets.length, 3)
  for (const target of targets) {
    const { status } = await send(host.url, 'GET', '/metrics', { headers: { host: target } })
    assert.equal(status, 200, target)
  }
})
