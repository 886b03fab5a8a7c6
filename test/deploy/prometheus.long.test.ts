import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { newAuthority, nodeTexts, pathsIn, writeTexts } from '../server/tls/certificates.ts'
import { PrometheusProcess } from './prometheus/prometheus-process.ts'
import { alerts, hurriedRules, metricsOf, rules, rulesPath } from './prometheus/rules.ts'

const root = join(import.meta.dirname, '../..')
const dashboardsPath = join(root, 'deploy/grafana/dashboards')

function promtool(args: readonly string[], input = ''): { code: number | null; output: string } {
  const { status, stdout, stderr } = spawnSync('promtool', args, { input, encoding: 'utf8' })
  return { code: status, output: stdout + stderr }
}

const isThere = spawnSync('promtool', ['--version']).status === 0
const skip = isThere
  ? false
  : 'NOT TRIED: prometheus and promtool are not installed (Debian package prometheus)'

interface Panel {
  readonly title: string
  readonly description?: string
  readonly datasource?: { readonly uid: string }
  readonly fieldConfig: { readonly defaults: { readonly unit?: string } }
  readonly targets: readonly { readonly expr: string }[]
}

interface Dashboard {
  readonly uid: string
  readonly title: string
  readonly panels: readonly Panel[]
}

const dashboards = readdirSync(dashboardsPath).map(
  (name) => JSON.parse(readFileSync(join(dashboardsPath, name), 'utf8')) as Dashboard
)
const panels = dashboards.flatMap((dashboard) =>
  dashboard.panels.map((panel) => ({ name: `${dashboard.title}, ${panel.title}`, panel }))
)

describe('rules and dashboards', () => {
  it('link every alert to an existing runbook', () => {
    const page = readFileSync(join(root, 'docs/how-to/alerts.md'), 'utf8')
    const headings = [...page.matchAll(/^## (\w+)$/gm)].map(([, name = '']) => name)
    assert.deepEqual(headings.sort(), alerts.map(({ alert = '' }) => alert).sort())
    for (const { alert = '', annotations = {} } of alerts) {
      assert.equal(annotations['runbook'], `docs/how-to/alerts.md#${alert.toLowerCase()}`)
    }
  })

  it('keep clusters apart in every aggregation and join', () => {
    for (const { alert, record, expr } of rules) {
      assert.doesNotMatch(expr, /\b(by|on) \((?!cluster, namespace, job\b)/, alert ?? record)
    }
  })

  it('give every panel a description, a unit and a data source', () => {
    assert.ok(panels.length > 30)
    assert.equal(new Set(dashboards.map(({ uid }) => uid)).size, dashboards.length)
    for (const { name, panel } of panels) {
      assert.ok(panel.description, name)
      assert.ok(panel.fieldConfig.defaults.unit, name)
      assert.equal(panel.datasource?.uid, '$' + '{datasource}', name)
      assert.ok(panel.targets.length > 0, name)
    }
  })

  it('use only documented metrics', () => {
    const reference = readFileSync(join(root, 'docs/reference/metrics.md'), 'utf8')
    const recorded = new Set(rules.map(({ record }) => record))
    const expressions = [...rules, ...panels.flatMap(({ panel }) => panel.targets)]
    for (const { expr } of expressions) {
      for (const metric of metricsOf(expr)) {
        const name = metric.replace(/_(bucket|sum|count)$/, '')
        const isOfProcess = /^(up$|anneal_(process|nodejs)_)/.test(name)
        assert.ok(isOfProcess || recorded.has(name) || reference.includes(`\`${name}\``), metric)
      }
    }
  })

  it('pass the checks and the rule tests of promtool', { skip }, () => {
    for (const args of [
      ['check', 'config', join(root, 'deploy/prometheus/prometheus.yml')],
      ['check', 'config', join(root, 'deploy/prometheus/prometheus.demo.yml')],
      ['check', 'config', '--syntax-only', join(root, 'deploy/prometheus/prometheus.secure.yml')],
      ['check', 'rules', rulesPath],
      ['test', 'rules', join(root, 'deploy/prometheus/tests/anneal.yml')],
      ['test', 'rules', join(root, 'deploy/prometheus/tests/behind.yml')],
      ['test', 'rules', join(root, 'deploy/prometheus/tests/kubernetes.yml')],
      ['test', 'rules', join(root, 'deploy/prometheus/tests/partitions.yml')],
      ['test', 'rules', join(root, 'deploy/prometheus/tests/slow-members.yml')]
    ]) {
      const { code, output } = promtool(args)
      assert.equal(code, 0, output)
    }
  })
})

describe('a real Prometheus that watches a real cluster', { skip }, () => {
  let cluster: ClusterProcess
  let prometheus: PrometheusProcess
  let certificates = ''

  before(async () => {
    // With TLS between the nodes, its metrics exist too.
    certificates = mkdtempSync(join(tmpdir(), 'anneal-tls-'))
    const files = pathsIn(certificates, 'node')
    await writeTexts(files, await nodeTexts(await newAuthority()))
    const tls = Object.entries(files).map(([name, path]) => `peer.tls.${name}=${path}`)
    cluster = await ClusterProcess.start({
      set: ['repair.intervalMs=1000', ...tls]
    })
    // Only a bucket with a quota has the series of its used share.
    await new AnnealClient({ nodes: cluster.urls }).setBucket('limited', { maxKeys: 100 })
    const targets = cluster.nodes.map(({ settings }) => settings.http)
    prometheus = await PrometheusProcess.start(targets, hurriedRules())
  })

  after(async () => {
    await prometheus?.stop()
    await cluster?.stop()
    rmSync(certificates, { recursive: true })
  })

  const write = (key: string, query = '') =>
    fetch(`${cluster.node(1).url}/kv/b/${key}${query}`, { method: 'PUT', body: 'v' })

  const firingNow = async () =>
    [...new Set((await prometheus.firing()).map(({ labels }) => labels['alertname'] ?? ''))].sort()

  it('gets metrics that pass the check of promtool', async () => {
    const answer = await fetch(`${cluster.node(1).url}/metrics`)
    const { code, output } = promtool(['check', 'metrics'], await answer.text())
    assert.equal(code, 0, output)
  })

  it('raises no alert for a healthy cluster', async () => {
    for (let i = 0; i < 20; i++) assert.equal((await write(`k${i}`)).status, 204)
    const isEqual = 'count(anneal_repair_oldest_equal_age_seconds < 8) == 6'
    await prometheus.until('compared', async () => (await prometheus.query(isEqual)).length > 0)
    await prometheus.until('no alert', async () => (await firingNow()).length === 0)
  })

  it('raises alerts while a node is down and repair is paused', async () => {
    await cluster.node(3).end('SIGKILL')
    await cluster.settled()
    const paused = await fetch(`${cluster.node(2).url}/admin/repair/pause`, { method: 'POST' })
    assert.ok(paused.ok)
    for (let i = 0; i < 20; i++) assert.equal((await write(`k${i}`)).status, 204)
    const expected = [
      'AnnealHintBacklog',
      'AnnealNodeDown',
      'AnnealPeerDown',
      'AnnealQuorumFailures',
      'AnnealRepairAge',
      'AnnealRepairPaused'
    ]
    await prometheus.until(`${expected}`, async () => {
      const refused = await write('strict', '?w=all&sloppy=false')
      assert.equal(refused.status, 503)
      const firing = await firingNow()
      assert.ok(
        firing.every((alert) => expected.includes(alert)),
        `${firing}`
      )
      return firing.join() === expected.join()
    })
  })

  it('has data for every alert, recording rule and panel', async () => {
    for (const { alert, record, expr } of rules) {
      for (const metric of metricsOf(expr)) {
        assert.ok((await prometheus.query(metric)).length > 0, `${alert ?? record}: ${metric}`)
      }
    }
    for (const { name, panel } of panels) {
      for (const { expr } of panel.targets) {
        const filled = expr
          .replaceAll('$instance', '.*')
          .replaceAll('$__rate_interval', '8s')
          .replaceAll('[1d]', '[8s]')
        assert.ok((await prometheus.query(filled)).length > 0, `${name}: ${expr}`)
      }
    }
  })

  it('clears the alerts once the node is back and repair has resumed', async () => {
    cluster.node(3).spawn()
    await fetch(`${cluster.node(2).url}/admin/repair/resume`, { method: 'POST' })
    await cluster.settled()
    await prometheus.until('all clear', async () => (await firingNow()).length === 0)
  })

  it('gains no series from arbitrary keys, clients or invalid requests, and a bounded number from buckets', async () => {
    const url = cluster.node(1).url
    const series = async () => {
      const lines = (await (await fetch(`${url}/metrics`)).text()).split('\n')
      return lines
        .filter((line) => line !== '' && !line.startsWith('#'))
        .map((line) => line.slice(0, line.lastIndexOf(' ')))
    }
    // Divergence estimates and percentiles appear and disappear with sessions and requests, and so do the runtime's resources.
    // The sizes are those of the largest buckets, which change too.
    const isLasting = (name: string) =>
      !/^anneal_(foreground_latency_seconds|nodejs_active_\w+|bucket_(keys|bytes))\{/.test(name)
    const visit = async (round: number) => {
      for (let i = 0; i < 50; i++) {
        const name = `${round}-${i}`
        const headers = { 'User-Agent': `agent ${name}`, 'Request-Id': `id-${name}` }
        for (const method of ['PUT', 'GET', 'DELETE', 'PATCH', 'POST']) {
          const body = method === 'PUT' ? name : null
          await fetch(`${url}/kv/bucket-${name}/key-${name}`, { method, headers, body })
          await fetch(`${url}/nonsense/${name}`, { method, headers })
        }
        await fetch(`${url}/kv/b/k?r=${name}`, { headers })
      }
    }
    // These names use up the series for buckets that have no properties.
    for (let i = 0; i < 100; i++) await fetch(`${url}/kv/bucket-${i}/k`)
    await visit(0)
    const before = await series()
    await visit(1)
    const after = await series()
    assert.deepEqual(after.filter(isLasting), before.filter(isLasting))
    assert.deepEqual(
      after.filter((name) => /^(?!anneal_bucket_).*bucket-|key-|agent|id-/.test(name)),
      []
    )
    for (const family of ['requests_total', 'keys', 'bytes']) {
      const named = after.filter((name) =>
        name.startsWith(`anneal_bucket_${family}{bucket="bucket-`)
      )
      assert.ok(named.length <= 100, `${family} has ${named.length} series`)
    }
  })
})
