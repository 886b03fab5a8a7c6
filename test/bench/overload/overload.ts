import { availableParallelism } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import type { ErrorCounts } from '../../../cli/bench/run-load.ts'
import { waitFor } from '../../../cli/common/wait-for.ts'
import { sum } from '../../../core/lists.ts'
import { freeze } from '../../processes/harness/illnesses.ts'
import { fillInBatches, keysPerBatch } from '../batch-fill.ts'
import { type ClusterOptions, type Watcher, withCluster } from '../cluster.ts'
import { type GoGenerator, type OpenLoopPlan, withGenerator } from '../compare/go-generator.ts'
import { startEtcd } from '../compare/other-stores.ts'
import { confine } from '../member.ts'
import { isServed, type RatePoint, recoverySeconds, searchCapacity } from './capacity.ts'

export const loadKinds = ['plain', 'plain-new', 'consistent', 'consistent-new', 'etcd'] as const

const annealKinds = [
  { kind: 'plain', label: 'plain', bucket: 'lww', noKeepAlive: false },
  { kind: 'plain-new', label: 'plain, no keep-alive', bucket: 'lww', noKeepAlive: true },
  { kind: 'consistent', label: 'consistent', bucket: 'consistent', noKeepAlive: false },
  {
    kind: 'consistent-new',
    label: 'consistent, no keep-alive',
    bucket: 'consistent',
    noKeepAlive: true
  }
] as const

export interface OverloadOptions extends ClusterOptions {
  readonly kinds: readonly (typeof loadKinds)[number][]
  readonly capacity?: number
  readonly baseline?: string
  readonly etcd: string
  readonly keys: number
  readonly runs: number
  readonly warmupSeconds: number
  readonly stepSeconds: number
  readonly overloadSeconds: number
  readonly recoverySeconds: number
  readonly chart?: string
}

/** A disturbance, with half the capacity before and after it. The rates are those during the disturbance. */
interface Trial extends RatePoint {
  readonly recoverySeconds: number | null
  /** For each second from the start of the disturbance. */
  readonly successes: readonly number[]
  readonly errors: ErrorCounts
  /** The busy cores of the generator, on average. If it has none to spare, the goodput says little about the store. */
  readonly generatorCores: number
}

export interface OverloadReport {
  readonly name: string
  readonly capacity: number
  readonly points: readonly RatePoint[]
  readonly pauseOne: Trial
  readonly pauseAll: Trial
  readonly overload: Trial
}

interface Bench extends OverloadOptions, Watcher {
  readonly generator: GoGenerator
}

/** One kind of client and key, and the processes that serve it. */
interface Load {
  readonly name: string
  readonly pids: readonly number[]
  readonly plan: Omit<OpenLoopPlan, 'rates' | 'patienceMs'>
}

const valueBytes = 256
const patienceMs = 1000
const pauseSeconds = 3
/** The kinds of a store share this rate. */
const warmupRate = 1200
const probeRate = 50
/** This is read once, because it shrinks when the process is confined. */
const cores = availableParallelism()

/**
 * Measures Anneal and then etcd. A baseline runs beside Anneal and takes turns with it, because the speed of a machine changes
 * within minutes. The servers inherit core 0 from this process, which then moves to the other cores.
 */
export function measureOverload(
  options: OverloadOptions,
  watcher: Watcher
): Promise<OverloadReport[]> {
  return withGenerator(options.directory, watcher, async (generator, folder) => {
    const bench = { ...options, ...watcher, generator }
    const reports = await measureAnneal(bench)
    if (options.kinds.includes('etcd')) reports.push(...(await measureEtcd(bench, folder)))
    return reports
  })
}

async function measureAnneal(bench: Bench): Promise<OverloadReport[]> {
  const { baseline } = bench
  if (bench.kinds.every((kind) => kind === 'etcd')) return []
  return withLoads(bench, 'Anneal', (loads) => {
    if (baseline === undefined) return measureStores(bench, [loads])
    return withLoads({ ...bench, program: baseline }, 'Baseline', (older) =>
      measureStores(bench, [loads, older])
    )
  })
}

/** Runs `work` on the chosen kinds of load of a new cluster. */
async function withLoads<T>(
  bench: Bench,
  store: string,
  work: (loads: readonly Load[]) => Promise<T>
): Promise<T> {
  const { keys, signal } = bench
  const chosen = annealKinds.filter(({ kind }) => bench.kinds.includes(kind))
  await confine(process.pid, '0')
  return withCluster(bench, bench, async (nodes) => {
    await confine(process.pid, `1-${cores - 1}`)
    const clients = nodes.map(({ client }) => client)
    for (const bucket of new Set(chosen.map((kind) => kind.bucket))) {
      await prepareBucket(clients, bucket, bucket)
      await fillInBatches(nodes[0].client, { bucket, keys, valueBytes, signal })
    }
    const addresses = nodes.map(({ options }) => options.flags.http)
    const loads = chosen.map(
      ({ label, bucket, noKeepAlive }): Load => ({
        name: `${store}, ${label}`,
        pids: nodes.map(({ pid }) => pid),
        plan: { store: 'anneal', addresses, bucket, noKeepAlive, keys, valueBytes }
      })
    )
    return work(loads).finally(() => {
      for (const node of nodes) node.assertRunning()
    })
  })
}

async function measureEtcd(bench: Bench, folder: string): Promise<OverloadReport[]> {
  const { keys, generator, signal } = bench
  await confine(process.pid, '0')
  const servers = await startEtcd(bench.etcd, folder)
  const killAll = () => Promise.all(servers.map((server) => server.kill()))
  process.prependListener('exit', killAll)
  try {
    await confine(process.pid, `1-${cores - 1}`)
    const addresses = servers.map(({ address }) => address)
    const plan = { store: 'etcd', addresses, keys, valueBytes } as const
    const preload = { ...plan, keysPerBatch: keysPerBatch(plan), inFlight: 1, seed: 0 }
    await waitFor('etcd to take its keys', signal, async () => {
      for (const server of servers) server.assertRunning()
      return (await generator.run({ ...preload, operation: 'preload' }).catch(() => null)) !== null
    })
    const load = { name: 'etcd', pids: servers.map(({ pid }) => pid), plan }
    return await measureStores(bench, [[load]])
  } finally {
    await killAll()
    process.off('exit', killAll)
  }
}

/** Each store has the same kinds of load. The store that goes first changes with each run. */
async function measureStores(
  bench: Bench,
  stores: readonly (readonly Load[])[]
): Promise<OverloadReport[]> {
  bench.progress('warming up')
  for (const loads of stores) {
    const rates = steady(warmupRate / loads.length, bench.warmupSeconds)
    await Promise.all(loads.map((load) => offer(bench, load, rates)))
  }
  const reports = []
  for (let run = 0; run < bench.runs; run++) {
    const order = run % 2 === 0 ? stores : stores.toReversed()
    for (const kind of stores[0]?.keys() ?? [])
      for (const load of order.flatMap((loads) => loads[kind] ?? []))
        reports.push(await measureLoad(bench, load))
  }
  return reports
}

async function measureLoad(bench: Bench, load: Load): Promise<OverloadReport> {
  const { name, pids } = load
  bench.progress(name)
  await drain(bench, load)
  const points: RatePoint[] = []
  const serves = async (offered: number) => {
    // The first second opens the connections, and is not measured.
    const rates = [...steady(offered / 2, 1), ...steady(offered, bench.stepSeconds)]
    const { successes } = await offer(bench, load, rates)
    const point = { offered, goodput: sum(successes.slice(1)) / bench.stepSeconds }
    points.push(point)
    bench.progress(`  ${Math.round(point.goodput)} of ${offered} requests a second`)
    if (!isServed(point)) await drain(bench, load)
    return isServed(point)
  }
  const capacity = bench.capacity ?? (await searchCapacity(serves))
  if (capacity === 0) throw new Error(`${name} has served none of the rates; use an idle machine`)
  const half = Math.round(capacity / 2)
  const pauseOne = await runTrial(bench, load, half, steady(half, pauseSeconds), pids.slice(-1))
  const pauseAll = await runTrial(bench, load, half, steady(half, pauseSeconds), pids)
  const twice = steady(2 * capacity, bench.overloadSeconds)
  const overload = await runTrial(bench, load, half, twice, [])
  points.push({ offered: overload.offered, goodput: overload.goodput })
  return { name, capacity, points, pauseOne, pauseAll, overload }
}

/** Offers `rate` for a second, then the rates of the disturbance while the processes `paused` stand still, and then `rate` again. */
async function runTrial(
  bench: Bench,
  load: Load,
  rate: number,
  disturbance: readonly number[],
  paused: readonly number[]
): Promise<Trial> {
  const seconds = disturbance.length
  const rates = [rate, ...disturbance, ...steady(rate, bench.recoverySeconds)]
  const result = await offer(bench, load, rates, async () => {
    await sleep(1000)
    const cures = paused.map(freeze)
    await sleep(1000 * pauseSeconds)
    for (const cure of cures) await cure()
  })
  const successes = result.successes.slice(1)
  const trial = {
    offered: sum(disturbance) / seconds,
    goodput: sum(successes.slice(0, seconds)) / seconds,
    recoverySeconds: recoverySeconds(rate, successes.slice(seconds)),
    successes,
    errors: result.errors,
    generatorCores: result.cpuMicros / 1000 / result.elapsedMs
  }
  bench.progress(`  ${trial.offered} a second, ${paused.length} paused: ${successes.join(' ')}`)
  if (trial.recoverySeconds === null) await drain(bench, load)
  return trial
}

/** Waits until the store serves a light load, so that a collapse does not carry over into the next measurement. */
function drain(bench: Bench, load: Load): Promise<void> {
  return waitFor(`${load.name} to serve a light load`, bench.signal, async () => {
    return sum((await offer(bench, load, [probeRate])).successes) === probeRate
  })
}

function offer(
  { generator }: Bench,
  { plan }: Load,
  rates: number[],
  beside?: () => Promise<void>
) {
  return generator.offer({ ...plan, rates, patienceMs }, beside)
}

function steady(rate: number, seconds: number): number[] {
  return Array(seconds).fill(Math.round(rate))
}
