import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { fillInBatches } from '../batch-fill.ts'
import { type Cluster, type Watcher, withCluster } from '../cluster.ts'
import type { GoGenerator, GoPlan } from './go-generator.ts'
import {
  type ComparedWorkload,
  type CompareOptions,
  keysOf,
  loadShapeOf,
  type Store
} from './store.ts'

const lww = { bucket: 'bench-put', type: 'lww' } as const
const consistent = { bucket: 'bench-consistent', type: 'consistent' } as const
const counters = { bucket: 'bench-counter', type: 'consistent' } as const
/** The key that go-generator/main.go increments. */
const counterKey = 'counter'

/** The bucket of each workload. */
const places = {
  put: lww,
  get: lww,
  'consistent-put': consistent,
  'consistent-get': consistent,
  'compare-and-set': consistent,
  'batch-put': lww,
  'batch-get': lww,
  increment: counters,
  'node-put': lww,
  'node-get': lww
} as const satisfies Record<ComparedWorkload, unknown>

/** Runs `work` on three nodes of `options.program`, then stops them and removes their data. The Go generator sends all requests to the first node. */
export function withAnnealStore<T>(
  name: string,
  options: CompareOptions,
  generator: GoGenerator,
  watcher: Watcher,
  work: (store: Store) => Promise<T>
): Promise<T> {
  return withCluster(options, watcher, (nodes) =>
    work(new AnnealStore(name, nodes, options, generator, watcher.signal))
  )
}

class AnnealStore implements Store {
  readonly name: string
  readonly pids: readonly number[]
  readonly #nodes: Cluster
  readonly #options: CompareOptions
  readonly #generator: GoGenerator
  readonly #signal: AbortSignal

  constructor(
    name: string,
    nodes: Cluster,
    options: CompareOptions,
    generator: GoGenerator,
    signal: AbortSignal
  ) {
    this.name = name
    this.pids = nodes.map(({ pid }) => pid)
    this.#nodes = nodes
    this.#options = options
    this.#generator = generator
    this.#signal = signal
  }

  async preload(): Promise<void> {
    const options = this.#options
    const clients = this.#nodes.map((node) => node.client)
    for (const { bucket, type } of [lww, consistent, counters]) {
      await prepareBucket(clients, bucket, type)
    }
    const used = new Set(options.workloads.map((workload) => places[workload]))
    if (used.has(lww)) await this.#fill(lww.bucket, options.keys)
    if (used.has(consistent)) await this.#fill(consistent.bucket, keysOf('consistent-put', options))
  }

  readonly run: Store['run'] = async ({ workload, turn, durationMs }) => {
    try {
      return await this.#generator.measure(
        { ...this.#planOf(workload, turn), durationMs },
        this.pids
      )
    } finally {
      for (const node of this.#nodes) node.assertRunning()
    }
  }

  async readCounter(): Promise<number> {
    const { value } = await this.#nodes[0].client.increment(counters.bucket, counterKey, { by: 0 })
    return Number(value)
  }

  #planOf(workload: ComparedWorkload, seed: number): GoPlan {
    const options = this.#options
    const { valueBytes } = options
    const keys = keysOf(workload, options)
    const plan = { operation: workload, keys, valueBytes, seed, ...loadShapeOf(workload, options) }
    const addresses = this.#nodes.map((node) => node.options.flags.http)
    return { ...plan, store: 'anneal', addresses, bucket: places[workload].bucket }
  }

  #fill(bucket: string, keys: number): Promise<void> {
    const { valueBytes } = this.#options
    const fill = { bucket, keys, valueBytes, signal: this.#signal }
    return fillInBatches(this.#nodes[0].client, fill)
  }
}
