import { mkdtemp, rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { waitFor } from '../../../cli/common/wait-for.ts'
import { sum } from '../../../core/lists.ts'
import { bytesIn } from '../../support/directory-bytes.ts'
import { type ClusterOptions, type Watcher, withCluster } from '../cluster.ts'
import { type GoGenerator, type GoPlan, withGenerator } from '../compare/go-generator.ts'
import { startEtcd } from '../compare/other-stores.ts'
import { watchUsage, writtenBytesOf } from '../fill/process-usage.ts'
import { addErrors } from '../measure-run.ts'

export const longLoads = ['new', 'overwrite', 'new-json', 'overwrite-json'] as const

export interface LongOptions extends ClusterOptions {
  readonly loads: readonly (typeof longLoads)[number][]
  readonly sizes: readonly number[]
  readonly seconds: number
  readonly turns: number
  readonly connections: number
  readonly baseline?: string
  readonly etcd: string | false
}

/** Three running processes of one store. */
interface Side {
  readonly plan: Pick<GoPlan, 'store' | 'addresses' | 'bucket'>
  readonly pids: readonly number[]
  /** The directory of the first process. */
  readonly directory: string
}

type Load = Omit<GoPlan, keyof Side['plan']>
export type LongRun = Awaited<ReturnType<typeof measure>>
type WithSide = (work: (side: Side) => Promise<LongRun>) => Promise<LongRun>

/** The runs of one load and size, by the name of the store. */
export interface LongReport {
  readonly load: string
  readonly valueBytes: number
  readonly runs: Record<string, LongRun[]>
}

const overwrittenBytes = 500e6

/** Runs each load on each store in turn. */
export function runLongBenchmark(options: LongOptions, watcher: Watcher): Promise<LongReport[]> {
  return withGenerator(options.directory, watcher, async (generator, folder) => {
    const stores = storesOf(options, folder, watcher)
    const reports: LongReport[] = []
    for (const valueBytes of options.sizes) {
      for (const load of options.loads) {
        const runs: LongReport['runs'] = Object.fromEntries(stores.map(([name]) => [name, []]))
        for (let turn = 0; turn < options.turns; turn++) {
          for (const [name, withSide] of turn % 2 === 0 ? stores : stores.toReversed()) {
            watcher.progress(`${load}, ${valueBytes} bytes: ${name}`)
            const plan = planOf(load, valueBytes, options)
            runs[name]?.push(await withSide((side) => measure(side, plan, generator, watcher)))
          }
        }
        reports.push({ load, valueBytes, runs })
      }
    }
    return reports
  })
}

function planOf(load: string, valueBytes: number, { connections, seconds }: LongOptions): Load {
  return {
    operation: load.startsWith('new') ? 'put-new' : 'overwrite',
    json: load.endsWith('json'),
    keys: Math.ceil(overwrittenBytes / valueBytes),
    keysPerBatch: 1,
    valueBytes,
    inFlight: connections,
    seed: 1,
    durationMs: seconds * 500
  }
}

function storesOf(options: LongOptions, folder: string, watcher: Watcher): [string, WithSide][] {
  const environment = { ANNEAL_STORAGE__MEMORY: '512MiB' }
  const anneal =
    (program: string): WithSide =>
    (work) =>
      withCluster({ ...options, program, environment }, watcher, async (nodes) => {
        const clients = nodes.map(({ client }) => client)
        await prepareBucket(clients, 'long', 'lww')
        const addresses = nodes.map((node) => node.options.flags.http)
        const plan = { store: 'anneal', addresses, bucket: 'long' } as const
        const directory = nodes[0].options.flags.data
        return work({ plan, pids: nodes.map(({ pid }) => pid), directory })
      })
  const etcd =
    (program: string): WithSide =>
    async (work) => {
      const data = await mkdtemp(join(folder, 'etcd-'))
      const servers = await startEtcd(program, data)
      const plan = { store: 'etcd', addresses: servers.map(({ address }) => address) } as const
      try {
        return await work({
          plan,
          pids: servers.map(({ pid }) => pid),
          directory: join(data, 'etcd-1')
        })
      } finally {
        await Promise.all(servers.map((server) => server.kill()))
        await rm(data, { recursive: true })
      }
    }
  const stores: [string, WithSide][] = [['Anneal', anneal(options.program)]]
  if (options.baseline !== undefined) stores.push(['baseline', anneal(resolve(options.baseline))])
  if (options.etcd !== false) stores.push(['etcd', etcd(options.etcd)])
  return stores
}

/** Runs both halves of a load, and measures the second. */
async function measure(side: Side, load: Load, generator: GoGenerator, { signal }: Watcher) {
  const { pids, directory } = side
  const plan = { ...load, ...side.plan }
  const isReady = () => generator.run({ ...plan, operation: 'ready' }).then(Boolean, () => false)
  await waitFor('the store to become ready', signal, isReady)
  const usages = await Promise.all(pids.map(watchUsage))
  let directoryBytes = 0
  const sample = () => {
    directoryBytes = Math.max(directoryBytes, bytesIn(directory))
  }
  const timer = setInterval(sample, 2000).unref()
  const written = async () => sum(await Promise.all(pids.map(writtenBytesOf)))
  const first = await generator.measure({ ...plan, fill: true }, pids)
  const before = await written()
  const second = await generator.measure({ ...plan, seed: 2 }, pids)
  const writtenBytes = (await written()) - before
  clearInterval(timer)
  sample()
  const peaks = await Promise.all(usages.map(async (end) => (await end()).anonymousBytesMax))
  return {
    bytesPerSecond: second.opsPerSecond * load.valueBytes,
    writtenPerByte: writtenBytes / (pids.length * second.operations * load.valueBytes),
    p99Ms: second.p99Ms,
    putBytes: (first.operations + second.operations) * load.valueBytes,
    directoryBytes,
    anonymousBytes: Math.max(...peaks),
    errors: addErrors([first, second])
  }
}
