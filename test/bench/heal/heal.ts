import { cpus } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { NodeProcess } from '../../../cli/demo/node-process.ts'
import { sum } from '../../../core/lists.ts'
import { DelayingProxy } from '../../processes/harness/delaying-proxy.ts'
import { freePorts } from '../../processes/harness/free-ports.ts'
import { parseMetrics } from '../../support/parse-metrics.ts'
import { fillInBatches } from '../batch-fill.ts'
import type { Cluster } from '../cluster.ts'
import {
  type FillOptions,
  fillBucketName,
  patientClient,
  waitForCompactions
} from '../fill/bench-nodes.ts'
import { whileRunning } from '../fill/wiped-cluster.ts'
import { wipeThird } from '../fill/wiped-scenarios.ts'
import {
  copyLoadedNodes,
  defaults,
  keepLoadedNodes,
  type LoadedBench,
  latencyFigures,
  patienceMs,
  programsOf
} from '../loaded-nodes.ts'
import { readCpuMicros } from '../process-cpu.ts'

/** A scene is named after the way in which n3 heals. `-loaded` adds clients, and `-far` adds clients and a delay between the nodes. */
export const sceneNames = ['hints', 'trees', 'fill'].flatMap((way) => [
  way,
  `${way}-loaded`,
  `${way}-far`
])

export interface HealOptions extends FillOptions {
  readonly scenes: readonly string[]
  readonly missed: number
  readonly rate: number
  readonly gets?: boolean
  readonly warmupSeconds: number
  readonly baseline?: string
}

interface HealBench extends HealOptions, LoadedBench {}

export type SceneRun = Awaited<ReturnType<typeof runScene>> & {
  readonly scene: string
  readonly store: string
}

/** The keys that n3 lacks when it starts. */
interface Gap {
  readonly bucket: string
  readonly rows: number
}

const missedBucketName = 'bench-missed'
const roundTripMs = 50
const pollMs = 250
const healingSecondsMax = 3600
/** The clients run for this time before n3 starts, so that the pacing of n1 and n2 has seen them. */
const leadSeconds = 2

/** Runs each scene on the programs in turns. */
export async function measureHealing(bench: HealBench): Promise<SceneRun[]> {
  await keepLoadedNodes(bench)
  const reports: SceneRun[] = []
  for (let run = 1; run <= bench.runs; run++) {
    for (const scene of bench.scenes) {
      for (const [store, program] of programsOf(bench)) {
        bench.progress(`${scene}: ${store}, run ${run} of ${bench.runs}`)
        const figures = await runScene({ ...bench, program }, scene)
        const round = (_: string, value: unknown) =>
          typeof value === 'number' ? Number(value.toFixed(2)) : value
        bench.progress(`  ${JSON.stringify(figures, round)}`)
        reports.push({ scene, store, ...figures })
      }
    }
  }
  return reports
}

async function runScene(options: HealBench, scene: string) {
  const [way, setting] = scene.split('-')
  const isFar = setting === 'far'
  // The proxy needs a part of the machine, and every delivery is slower.
  const lighter = { rate: Math.ceil((options.rate * 2) / 3), missed: Math.ceil(options.missed / 2) }
  const bench = { ...options, ...(isFar && lighter) }
  using proxy = new DelayingProxy()
  const copies = await copyLoadedNodes(bench)
  const stopped = isFar ? await behindProxy(copies, proxy) : copies
  const env = { ...defaults, ...(way === 'trees' && { ANNEAL_HINTS__ENABLED: 'false' }) }
  return await whileRunning(bench, stopped, env, async (nodes) => {
    // The proxy adds up the delays of both ends of a connection.
    for (const node of isFar ? nodes : [])
      proxy.setFault(() => node.pid, { kind: 'slow', roundTripMs: roundTripMs / 2 })
    await prepareBucket(nodes.map(patientClient), missedBucketName, 'lww')
    const usual = setting === undefined ? null : await warmUp(bench, nodes)
    const gap = await (way === 'fill' ? loseAll : missWrites)(bench, nodes)
    const { cpuMicros, ...healing } = await (usual === null ? heal : healBesideClients)(
      bench,
      nodes,
      gap
    )
    const clientsMicros = (usual?.cpuMicrosPerSecond ?? 0) * healing.seconds
    return {
      usual,
      rows: gap.rows,
      rowsPerSecond: gap.rows / healing.seconds,
      cpuMicrosPerRow: (cpuMicros - clientsMicros) / gap.rows,
      ...healing
    }
  })
}

/** Moves each node to another port. The proxy takes the port that the members know. */
async function behindProxy(
  [first, second, third]: Cluster,
  proxy: DelayingProxy
): Promise<Cluster> {
  const move = async ({ options }: NodeProcess) => {
    const [port = 0] = await freePorts(1)
    await proxy.forward(Number(options.flags.peer.split(':')[1]), port)
    const env = { ...options.env, ANNEAL_NODE__ADVERTISE_PEER: options.flags.peer }
    return new NodeProcess({
      ...options,
      env,
      flags: { ...options.flags, peer: `127.0.0.1:${port}` }
    })
  }
  return [await move(first), await move(second), await move(third)]
}

/** Warms the clients' path in a closed loop, and then measures what the open loop costs on three healthy nodes. */
async function warmUp(bench: HealBench, nodes: Cluster) {
  const { generator, warmupSeconds } = bench
  const { addresses, ...plan } = planOf(bench, nodes, warmupSeconds)
  const closedLoop = { ...plan, keysPerBatch: 1, inFlight: 16, durationMs: 1000 * warmupSeconds }
  const operations = bench.gets ? (['put', 'get'] as const) : (['put'] as const)
  await Promise.all(
    addresses.flatMap((address, seed) =>
      operations.map((operation) =>
        generator.run({ ...closedLoop, addresses: [address], operation, seed })
      )
    )
  )
  const usual = { cpuMicrosPerSecond: 0, busyPercent: 0 }
  await generator.offer({ ...plan, addresses }, async () => {
    const before = { cpuMicros: await cpuMicrosOf(nodes), ...machineTimes() }
    await sleep(1000 * warmupSeconds, undefined, { signal: bench.signal })
    const { idleMs, allMs } = machineTimes()
    usual.cpuMicrosPerSecond = ((await cpuMicrosOf(nodes)) - before.cpuMicros) / warmupSeconds
    usual.busyPercent = 100 - (100 * (idleMs - before.idleMs)) / (allMs - before.allMs)
  })
  return usual
}

async function loseAll(bench: HealBench, nodes: Cluster): Promise<Gap> {
  await wipeThird(bench, nodes)
  return { bucket: fillBucketName, rows: bench.keys }
}

/** Kills n3, and writes half of the new keys through each of the other nodes. */
async function missWrites(bench: HealBench, [first, second, third]: Cluster): Promise<Gap> {
  const { missed, valueBytes, signal } = bench
  await third.stop('SIGKILL')
  const fill = { bucket: missedBucketName, valueBytes, signal }
  const half = Math.floor(missed / 2)
  await Promise.all([
    fillInBatches(first.client, { ...fill, keys: half }),
    fillInBatches(second.client, { ...fill, keys: missed - half, firstKey: half })
  ])
  for (const node of [first, second]) await waitForCompactions(node, signal)
  return { bucket: missedBucketName, rows: missed }
}

async function healBesideClients(bench: HealBench, nodes: Cluster, gap: Gap) {
  await bench.generator.offer(planOf(bench, nodes, leadSeconds))
  const plan = { ...planOf(bench, nodes, healingSecondsMax), untilEndOfInput: true }
  const healed = Promise.withResolvers<Awaited<ReturnType<typeof heal>>>()
  const result = await bench.generator.offer(plan, () =>
    heal(bench, nodes, gap).then(healed.resolve)
  )
  return {
    ...(await healed.promise),
    clients: { ...latencyFigures(result), errors: result.errors }
  }
}

/** Starts n3, and waits until it has all rows. `arrived` has the rows that it had after each whole second. */
async function heal({ signal }: HealBench, nodes: Cluster, { bucket, rows }: Gap) {
  const [first, second, third] = nodes
  const cpuBefore = await cpuMicrosOf([first, second])
  const startMs = performance.now()
  const elapsedSeconds = () => (performance.now() - startMs) / 1000
  await third.start(signal)
  const readySeconds = elapsedSeconds()
  const client = patientClient(third)
  const arrived: number[] = []
  for (let count = 0; ; await sleep(pollMs, undefined, { signal })) {
    for (const node of nodes) node.assertRunning()
    const { samples } = parseMetrics(await client.metrics())
    const seconds = elapsedSeconds()
    while (arrived.length + 1 <= seconds) arrived.push(count)
    count = samples.get(`anneal_bucket_keys{bucket="${bucket}"}`) ?? 0
    if (count >= rows) {
      const cpuMicros = (await cpuMicrosOf(nodes)) - cpuBefore
      return { seconds, readySeconds, cpuMicros, clients: null, arrived }
    }
    if (seconds > healingSecondsMax)
      throw new Error(`n3 has only ${count} of ${rows} keys after ${healingSecondsMax} s`)
  }
}

function planOf({ keys, valueBytes, rate, gets }: HealBench, nodes: Cluster, seconds: number) {
  const addresses = nodes.slice(0, 2).map(({ options }) => options.flags.http)
  const load = { rates: Array<number>(seconds).fill(rate), patienceMs, onlyPuts: !gets }
  return { store: 'anneal', addresses, bucket: fillBucketName, keys, valueBytes, ...load } as const
}

async function cpuMicrosOf(nodes: readonly NodeProcess[]): Promise<number> {
  return (await readCpuMicros(nodes.map(({ pid }) => pid))) ?? Number.NaN
}

function machineTimes() {
  const cores = cpus().map(({ times }) => times)
  return { idleMs: sum(cores.map(({ idle }) => idle)), allMs: sum(cores.flatMap(Object.values)) }
}
