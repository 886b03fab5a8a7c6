/** Takes real nodes through outages under a real Prometheus, and holds every metric of repair against one table. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { sumOf } from '../../core/lists.ts'
import { forEachAtOnce } from '../../core/waiting.ts'
import { clientOf } from '../cli/clone/clone-run.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { runAnneal } from '../processes/harness/run-anneal.ts'
import type { ServerProcess } from '../processes/harness/server-process.ts'
import { metricFaults } from '../server/node/metrics/metric-faults.ts'
import { parseMetrics } from '../support/parse-metrics.ts'
import { PrometheusProcess, type Sample } from './prometheus/prometheus-process.ts'

/** Each metric whose name begins like this must have a row. */
const subjects =
  'anneal_(repair|entropy|hints|read_repairs|read_stale|tombstones|watermark|collection|values_expired|dropped_rows|quarantined|resurrection|ingest).*'

/**
 * The columns are the states in the order in which the test reaches them:
 *
 * - `busy`: four healthy nodes have taken writes, deletes, expiries and a drop, and clients keep using a hot key.
 * - `down`, `healing`, `healed`: n4 misses new keys and deletes, returns to a slow repair, and has all its rows.
 * - `restart`: all nodes have restarted, and hints are off from here on.
 * - `down2`, `healing2`, `healed2`: the same outage without hints.
 * - `stale`: n4 has missed overwrites, and has returned while repair is paused. Clients have read some of those keys.
 * - `removed`: n4 has been removed. After that, n3 has missed new keys and has received them.
 *
 * A cell names one of the `expectations`. It is about the sum over all nodes, or about the maximum if the metric is a time or
 * is about a member. A counter shows its rise since the latest outage or restart began.
 */
const table = `
metric                                  busy    down    healing healed  restart down2   healing2 healed2 stale   removed
entropy_backlog_rows{member=n1}         0       0       0       0       0       0       0        0       0       0
entropy_backlog_rows{member=n4}         0       missed  part    0       0       ~missed part     0       part    absent
repair_differing_partitions{member=n1}  0       0       0       0       0       0       0        0       0       0
repair_differing_partitions{member=n4}  0       absent  ranges  0       0       ranges  ranges   0       ranges  absent
repair_catch_up_seconds{member=n1}      0       0       0       0       0       0       0        0       0       0
repair_catch_up_seconds{member=n4}      0       absent  +       0       0       absent  +        0       absent  absent
entropy_diverged_rows_total             0       missed  missed  missed  0       missed  missed   missed  missed  missed
entropy_converged_rows_total            0       0       part    ~missed 0       0       part     ~missed 0       ~missed
repair_partitions{state=equal}          +       others  fewer   pairs   pairs   others  fewer    pairs   others  pairs
repair_partitions{state=differs}        0       any     any     0       0       any     any      0       +       0
repair_partitions{state=never}          0       0       0       0       0       0       0        0       0       0
repair_oldest_equal_age_seconds         recent  outage  outage  recent  recent  outage  outage   recent  outage  recent
repair_priority_partitions              0       0       0       0       0       0       0        0       0       0
read_repairs_total{outcome=repaired}    0       0       0       0       0       0       0        0       reread  0
read_repairs_total{outcome=failed}      0       0       0       0       0       0       0        0       0       0
read_repairs_total{outcome=skipped}     0       0       0       0       0       0       0        0       0       0
repair_differences_total                0       0       few     few     0       0       +        ~missed 0       ~missed
repair_rows_sent_total                  0       0       few     few     0       0       part     ~missed 0       ~missed
repair_rows_received_total              0       0       few     few     0       0       part     ~missed 0       ~missed
repair_data_sent_bytes_total            0       0       any     any     0       0       +        ~bytes  0       ~bytes
repair_data_received_bytes_total        0       0       any     any     0       0       +        ~bytes  0       ~bytes
repair_rows_read_total                  any     any     any     any     0       any     +        +       any     +
repair_rows_refused_total               0       0       0       0       0       0       0        0       0       0
repair_sessions_total{outcome=done}     +       +       +       +       +       +       +        +       any     +
repair_sessions_total{outcome=failed}   rare    rare    rare    rare    rare    rare    rare     rare    rare    rare
repair_sessions_in_flight               any     0       any     0       0       0       +        0       0       0
repair_index_bytes_total                +       +       +       +       +       +       +        +       any     +
repair_round_trips_total                +       +       +       +       +       +       +        +       any     +
repair_keys_compared_total              +       +       +       +       +       +       +        +       any     +
repair_key_log_bytes                    any     +       +       small   small   +       +        small   any     small
repair_key_log_limit_bytes              +       +       +       +       +       +       +        +       +       +
repair_pace{state=paused}               0       0       0       0       0       0       0        0       nodes   0
repair_rate_bytes_per_second            limit   limit   limit   +       limit   limit   limit    +       any     +
repair_paced_bytes_total{scope=all}     any     any     +       +       any     any     +        +       any     +
hints                                   0       missed  part    0       0       0       0        0       0       0
hints_bytes                             0       ~bytes  +       0       0       0       0        0       0       0
hints_oldest_age_seconds                0       recent  recent  0       0       0       0        0       0       0
hints_stored_total                      0       missed  missed  missed  0       0       0        0       0       0
hints_delivered_total                   0       0       part    missed  0       0       0        0       0       0
hints_delivery_failures_total           0       0       0       0       0       0       0        0       0       0
hints_expired_total                     0       0       0       0       0       0       0        0       0       0
hints_overdue                           0       0       0       0       0       0       0        0       0       0
hints_overflowed_total                  0       0       0       0       0       0       0        0       0       0
hints_damaged_total                     0       0       0       0       0       0       0        0       0       0
tombstones                              0       2*dead  +       0       0       2*dead  +        0       0       0
tombstones_waiting{reason=not_proven}   0       2*dead  +       0       0       2*dead  +        0       0       0
tombstones_waiting{reason=grace}        0       0       any     0       0       0       any      0       0       0
tombstones_overdue_seconds              0       recent  recent  0       0       recent  recent   0       0       0
tombstones_collected_total              3*dead  0       any     3*dead  0       0       any      3*dead  0       0
collection_rows_read_total              +       +       +       +       0       +       +        +       0       0
values_expired_total                    3       0       0       0       0       0       0        0       0       0
dropped_rows_deleted_total              3       0       0       0       0       0       0        0       0       0
watermark_partitions_unproven           0       0       0       0       0       0       0        0       0       0
watermark_partitions_behind             0       0       0       0       0       0       0        0       0       0
watermark_members_unreported            0       0       0       0       0       0       0        0       0       0
resurrection_alarms_total               0       0       0       0       0       0       0        0       0       0
quarantined_versions                    0       0       0       0       0       0       0        0       0       0
quarantined_bytes                       0       0       0       0       0       0       0        0       0       0
ingest_peer_checks_total                0       0       0       0       0       0       0        0       0       0
ingest_recovered_total                  0       0       0       0       0       0       0        0       0       0
ingest_refused_total                    0       0       0       0       0       0       0        0       0       0
`

const partitions = 16
const valueBytes = 48 * 1024
/** A session ships one page of rows each second at this rate. */
const slowBytesPerSecond = 192 * 1024
const rereadKeys = 10

/** What the test has done since the latest outage or restart began. */
interface Truth {
  readonly sinceMs: number
  /** The keys that were written or deleted without one of their replicas. */
  readonly missed: { readonly key: string; readonly partition: number }[]
  /** The number of keys that were deleted or have expired. */
  dead: number
  /** The number of nodes that run. */
  nodes: number
}

const isNear = (value: number, truth: number) => Math.abs(value - truth) <= truth / 5
const secondsSince = (timeMs: number) => (Date.now() - timeMs) / 1000
/** Each partition has three replicas, and each of them has two peers. */
const pairs = 6 * partitions
const rangesOf = ({ missed }: Truth) => new Set(missed.map(({ partition }) => partition)).size

/** An absent gauge is NaN. */
const expectations: Record<string, (value: number, truth: Truth) => boolean> = {
  any: (value) => value >= 0,
  absent: (value) => Number.isNaN(value),
  '0': (value) => value === 0,
  '3': (value) => value === 3,
  '+': (value) => value > 0,
  missed: (value, { missed }) => value === missed.length,
  '~missed': (value, { missed }) => isNear(value, missed.length),
  '~bytes': (value, { missed, dead }) => isNear(value, (missed.length - dead) * valueBytes),
  part: (value, { missed }) => value > 0 && value < missed.length,
  few: (value, { missed }) => value <= missed.length / 5,
  // On a starved machine, a session can really fail.
  rare: (value) => value <= 2,
  small: (value) => value < 4096,
  ranges: (value, truth) => value > 0 && value <= rangesOf(truth),
  pairs: (value) => value === pairs,
  fewer: (value) => value < pairs,
  // In a partition with missed writes, only the pair of the two other replicas is equal.
  others: (value, truth) => value > 0 && value <= pairs - 4 * rangesOf(truth),
  '2*dead': (value, { dead }) => value === 2 * dead,
  '3*dead': (value, { dead }) => value === 3 * dead,
  recent: (value, { sinceMs }) => value > 0 && value < secondsSince(sinceMs),
  outage: (value, { sinceMs }) => value >= secondsSince(sinceMs) - 2 && value < Infinity,
  reread: (value) => value === rereadKeys,
  nodes: (value, { nodes }) => value === nodes,
  limit: (value, { nodes }) => value > 0 && value <= nodes * slowBytesPerSecond
}

const [[, ...states] = [], ...rows] = table
  .trim()
  .split('\n')
  .map((line) => line.split(/ +/))

function parseSelector(selector: string) {
  const [name, label = '__name__', value = `anneal_${name}`] = selector.split(/[{=}]/)
  return { name: `anneal_${name}`, label, value }
}

/** Drives the cluster, keeps the truth, and asks Prometheus. */
class Scenario {
  readonly #cluster: ClusterProcess
  readonly #prometheus: PrometheusProcess
  #truth: Truth = { sinceMs: Date.now(), missed: [], dead: 0, nodes: 4 }
  /** The value of each series when the truth began. */
  #before = new Map<string, number>()

  constructor(cluster: ClusterProcess, prometheus: PrometheusProcess) {
    this.#cluster = cluster
    this.#prometheus = prometheus
  }

  get truth(): Truth {
    return this.#truth
  }

  /** Waits until one moment of Prometheus satisfies the whole column. */
  async expect(state: string): Promise<void> {
    let wrong: string[] = []
    const isRight = async () => {
      const samples = await this.#samples()
      wrong = rows.flatMap(([selector = '', ...cells]) => {
        const cell = cells[states.indexOf(state)] ?? ''
        const value = this.#valueOf(selector, samples)
        return expectations[cell]?.(value, this.#truth)
          ? []
          : `${selector} is ${value}, not ${cell}`
      })
      return wrong.length === 0
    }
    await this.#prometheus.until(state, isRight).catch((cause) => {
      throw new Error(`in the state ${state}: ${wrong.join('; ')}`, { cause })
    })
  }

  /** Returns the value of a row after each running node has been scraped twice more. */
  async afterTwoScrapes(selector: string): Promise<number> {
    await this.#twoScrapes()
    return this.#valueOf(selector, await this.#samples())
  }

  /** Stops the nodes, and begins a new truth. */
  async stop(...nodes: ServerProcess[]): Promise<void> {
    await Promise.all(nodes.map((node) => node.end('SIGTERM')))
    const sinceMs = Date.now()
    await this.#cluster.settled()
    await this.#twoScrapes()
    const samples = this.#truth.nodes === nodes.length ? [] : await this.#samples()
    this.#before = new Map(samples.map(({ metric, value }) => [JSON.stringify(metric), +value[1]]))
    this.#truth = { sinceMs, missed: [], dead: 0, nodes: this.#cluster.nodes.length }
  }

  /** Writes or deletes those of the keys PREFIX0, PREFIX1 and so on of which `replica` has a copy. */
  async change(how: 'put' | 'delete', prefix: string, count: number, replica: ServerProcess) {
    const client = clientOf(this.#cluster.node(1))
    await forEachAtOnce(Array(count).keys(), 8, async (number) => {
      const key = prefix + number
      const { partition, replicas } = await client.key('b', key)
      if (!replicas.some(({ node }) => node === replica.id)) return
      if (how === 'put') await client.put('b', key, randomBytes(valueBytes))
      else await client.delete('b', key)
      if (how === 'delete') this.#truth.dead++
      if (!replica.isRunning) this.#truth.missed.push({ key, partition })
    })
  }

  /** Counts the missed puts and deletes that the node still lacks. */
  async lackedBy(node: ServerProcess): Promise<number> {
    const client = clientOf(node)
    let lacked = 0
    await forEachAtOnce(this.#truth.missed.values(), 8, async ({ key }) => {
      const { replicas } = await client.key('b', key, { local: true })
      const isLive = replicas.some(({ versions }) => versions.some(({ tombstone }) => !tombstone))
      if (isLive !== key.startsWith('new')) lacked++
    })
    return lacked
  }

  async #twoScrapes(): Promise<void> {
    const sinceMs = Date.now()
    const running = this.#cluster.nodes.filter(({ isRunning }) => isRunning)
    await this.#prometheus.until('two scrapes', async () => {
      const query = `sum_over_time(up[${Date.now() - sinceMs + 1}ms]) >= 2`
      return (await this.#prometheus.query(query)).length >= running.length
    })
  }

  #samples(): Promise<readonly Sample[]> {
    return this.#prometheus.query(`{__name__=~"${subjects}"}`)
  }

  #valueOf(selector: string, samples: readonly Sample[]): number {
    const { name, label, value } = parseSelector(selector)
    const own = samples.filter(
      ({ metric }) => metric['__name__'] === name && metric[label] === value
    )
    const values = own.map((sample) => Number(sample.value[1].replace('Inf', 'Infinity')))
    const total = sumOf(values, (one) => one)
    if (name.endsWith('_total'))
      return total - sumOf(own, ({ metric }) => this.#before.get(JSON.stringify(metric)) ?? 0)
    // The gauges of hints have a series only for a target that has hints.
    if (values.length === 0) return name.startsWith('anneal_hints') ? 0 : Number.NaN
    return label === 'member' || name.endsWith('_seconds') ? Math.max(...values) : total
  }
}

test('each metric that is 0 in all these states rises under some fault', () => {
  const constant = rows.filter(([, ...cells]) => cells.every((cell) => cell === '0'))
  const raised = Object.values(metricFaults).flatMap(({ raises }) => raises)
  // The rows about n1 are controls. The same metrics rise for n4.
  assert.deepEqual(
    constant
      .flatMap(([selector = '']) => (selector.endsWith('{member=n1}') ? [] : selector))
      .sort(),
    raised.map((name) => name.replaceAll('"', '')).sort()
  )
})

const skip =
  spawnSync('prometheus', ['--version']).status !== 0 && 'NOT TRIED: prometheus is not installed'

test('every metric of repair, hints and tombstones says what has happened', { skip }, async (t) => {
  const set = ['repair.latencyTargetMs=60000', 'tombstones.graceMs=1000']
  const cluster = await ClusterProcess.plan({ nodes: 4, partitions, set })
  t.after(() => cluster.stop())
  const [n1, n3, n4] = [cluster.node(1), cluster.node(3), cluster.node(4)]
  const client = clientOf(n1)
  const configFile = join(cluster.directory, 'anneal.yaml')
  const slow = { maxBytesPerSecond: slowBytesPerSecond, intervalMs: 1000 }
  const [hints, repair] = [{ enabled: true }, { ...slow }]
  const configure = async (change: Partial<typeof repair>) => {
    await writeFile(configFile, JSON.stringify({ hints, repair: Object.assign(repair, change) }))
    for (const node of cluster.nodes.filter(({ isRunning }) => isRunning)) {
      const from = node.log.length
      node.signal('SIGHUP')
      await node.logged(/^reloaded the settings/, from)
    }
  }
  for (const node of cluster.nodes) node.configFile = configFile
  await configure(slow)
  const starting = cluster.startAll()
  const targets = cluster.nodes.map(({ settings }) => settings.http)
  const prometheus = await PrometheusProcess.start(targets, 'groups: []')
  t.after(() => prometheus.stop())
  await starting
  const scenario = new Scenario(cluster, prometheus)
  const backlog = 'entropy_backlog_rows{member=n4}'

  const exported = [...parseMetrics(await client.metrics()).families.keys()]
  assert.deepEqual(
    new Set(exported.filter((name) => name.match(`^${subjects}`))),
    new Set(rows.map(([selector = '']) => parseSelector(selector).name))
  )

  await client.setBucket('b', { type: 'lww' })
  for (const prefix of ['a', 'b', 'c', 'd']) await scenario.change('put', prefix, 40, n4)
  await scenario.change('delete', 'a', 40, n4)
  await client.put('dropped', 'k', 'v', { w: 'all' })
  await client.dropBucket('dropped')
  await client.put('b', 'expiring', 'v', { ttlSeconds: 1, w: 'all' })
  scenario.truth.dead++
  let reads = 0
  let isBusy = true
  const clients = cluster.nodes.map(clientOf).map(async (one) => {
    for (; isBusy; reads++) await Promise.all([one.put('b', 'hot', 'v'), one.get('b', 'hot')])
  })
  try {
    await n1.until('has served the hot key', () => reads > 200)
    await scenario.afterTwoScrapes(backlog)
    await scenario.expect('busy')
  } finally {
    isBusy = false
    await Promise.all(clients)
  }

  const playOutage = async (suffix: string, deleted: string) => {
    await scenario.stop(n4)
    await scenario.change('put', `new${suffix}-`, 400, n4)
    await scenario.change('delete', deleted, 40, n4)
    await scenario.expect(`down${suffix}`)

    // With a shorter interval, sessions would not wait for the hints as they do by default.
    await configure({ intervalMs: 10_000 })
    await n4.start()
    // The truth falls while it is measured, so the gauge is held against its values before and after.
    const readyLacked = scenario.lackedBy(n4)
    const shown = await scenario.afterTwoScrapes(backlog)
    const [most, least] = [await readyLacked, await scenario.lackedBy(n4)]
    assert.ok(least > 0, 'the healing is slow enough')
    assert.ok(shown >= 0.8 * least && shown <= 1.2 * most, `${shown} for ${most} to ${least} rows`)
    await scenario.expect(`healing${suffix}`)

    await configure({ maxBytesPerSecond: 2 ** 30 })
    await n4.until('has its last row', async () => (await scenario.lackedBy(n4)) === 0)
    assert.equal(await scenario.afterTwoScrapes(backlog), 0)
    await configure({ intervalMs: 1000 })
    await scenario.expect(`healed${suffix}`)
  }
  await playOutage('', 'b')

  await scenario.stop(...cluster.nodes)
  hints.enabled = false
  await configure(slow)
  await cluster.startAll()
  await scenario.expect('restart')
  await playOutage('2', 'c')

  // With a short interval, the pairs would cease to be equal merely because their proofs grow old.
  await configure({ intervalMs: 60_000 })
  for (const node of cluster.nodes) await clientOf(node).switchRepair('pause')
  await scenario.stop(n4)
  await scenario.change('put', 'd', 40, n4)
  assert.ok((await scenario.afterTwoScrapes(backlog)) > 0)
  await n4.start()
  assert.ok((await scenario.afterTwoScrapes(backlog)) > 0)
  await cluster.ready()
  for (const { key } of scenario.truth.missed.slice(0, rereadKeys))
    await client.get('b', key, { r: 'all' })
  await scenario.expect('stale')

  await n4.end('SIGKILL')
  cluster.drop(n4)
  await cluster.settled()
  await configure({ intervalMs: 1000 })
  for (const node of cluster.nodes) await clientOf(node).switchRepair('resume')
  const removal = await runAnneal(['node', 'remove', 'n4', '--now', '--force', '--node', n1.url])
  assert.equal(removal.exitCode, 0, removal.stderr)
  await scenario.stop(n3)
  await scenario.change('put', 'new3-', 40, n3)
  await n3.start()
  await scenario.expect('removed')
})
