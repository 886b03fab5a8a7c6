import { randomBytes } from 'node:crypto'
import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { keyName } from '../../../cli/bench/keys.ts'
import { runLoad } from '../../../cli/bench/run-load.ts'
import { waitFor } from '../../../cli/common/wait-for.ts'
import { type AnnealClient, AnnealClientError } from '../../../client/index.ts'
import type { Cluster } from '../cluster.ts'
import { measureRun } from '../measure-run.ts'
import { type CompareOptions, keysOf, keysPerBatch, type Store } from './store.ts'

const lww = { bucket: 'bench-put', type: 'lww' } as const
const consistent = { bucket: 'bench-consistent', type: 'consistent' } as const
const counters = { bucket: 'bench-counter', type: 'consistent' } as const
const plans = {
  put: { ...lww, operation: 'put' },
  get: { ...lww, operation: 'get' },
  'consistent-put': { ...consistent, operation: 'put' },
  increment: { ...counters, operation: 'increment' }
} as const
const batchesInFlight = 4

/** Returns Anneal's side of the comparison. All requests go to the first node over HTTP. */
export function annealStore(nodes: Cluster, options: CompareOptions, signal: AbortSignal): Store {
  const { connections, valueBytes, workloads } = options
  const [{ url, client }] = nodes
  const clients = nodes.map((node) => node.client)
  const pids = nodes.map(({ pid }) => pid)
  const fill = async (bucket: string, count: number) => {
    let next = 0
    const sendBatches = async () => {
      while (next < count) {
        signal.throwIfAborted()
        const length = Math.min(keysPerBatch(options), count - next)
        const keys = Array.from({ length }, () => keyName(next++))
        await putAll(client, bucket, keys, valueBytes, signal)
      }
    }
    await Promise.all(Array.from({ length: batchesInFlight }, sendBatches))
  }
  return {
    name: 'Anneal',
    pids,
    async preload() {
      for (const { bucket, type } of [lww, consistent, counters]) {
        await prepareBucket(clients, bucket, type)
      }
      await fill(lww.bucket, options.keys)
      if (workloads.includes('consistent-put')) {
        await fill(consistent.bucket, keysOf('consistent-put', options))
      }
    },
    async run({ workload, keys, durationMs }) {
      const plan = { ...plans[workload], urls: [url], keys, connections, valueBytes }
      const report = await measureRun(pids, () =>
        runLoad({ ...plan, seconds: durationMs / 1000 }, signal)
      )
      signal.throwIfAborted()
      for (const node of nodes) node.assertRunning()
      return report
    },
    async readCounter() {
      const { value } = await client.increment(counters.bucket, keyName(0), { by: 0 })
      return Number(value)
    }
  }
}

/** Writes random values in one batch. It repeats the puts that an overloaded node refuses or does not finish in time. */
async function putAll(
  client: AnnealClient,
  bucket: string,
  keys: readonly string[],
  valueBytes: number,
  signal: AbortSignal
): Promise<void> {
  let left = keys
  await waitFor(`Anneal to accept a batch for bucket ${bucket}`, signal, async () => {
    const results = await client
      .batch(left.map((key) => ({ op: 'put', bucket, key, value: randomBytes(valueBytes) })))
      .catch((error) => {
        if (error instanceof AnnealClientError && error.isTransient) return []
        throw error
      })
    const failed = results.find(({ status }) => status >= 300 && ![429, 503, 504].includes(status))
    if (failed) throw new Error(`keys could not be written to bucket ${bucket}: ${failed.detail}`)
    left = left.filter((_, index) => (results[index]?.status ?? 500) >= 300)
    return left.length === 0
  })
}
