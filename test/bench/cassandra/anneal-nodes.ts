import { fillBucket, prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { waitForMembers } from '../../../cli/common/wait-for.ts'
import { readTrees } from '../../../cli/demo/differing-partitions.ts'
import { fillInBatches } from '../batch-fill.ts'
import { type Cluster, type Watcher, waitForEqualTrees, withCluster } from '../cluster.ts'
import { keyCount } from '../illness/open-loop.ts'
import { annealSender } from '../illness/stores.ts'
import { repairThirdNode, withoutHealing } from '../repair/repair.ts'
import type { RepairedStore, StoreOptions } from './repaired-store.ts'

const bucket = 'repaired'
const loadBucket = 'load'
/** The time in which the last write of the load reaches its third replica. */
const convergenceMs = 2000

/** Runs `work` on three new nodes of Anneal, and then removes them. */
export function withAnneal<T>(
  options: StoreOptions,
  watcher: Watcher,
  work: (store: RepairedStore) => Promise<T>
): Promise<T> {
  return withCluster({ ...options, environment: withoutHealing }, watcher, (cluster) =>
    work(annealStore(cluster, options, watcher.signal))
  )
}

function annealStore(
  cluster: Cluster,
  { keys, connections, valueBytes }: StoreOptions,
  signal: AbortSignal
): RepairedStore {
  const [first, second, third] = cluster
  const urls = [first.url, second.url]
  const writes = { urls, operation: 'put', connections, valueBytes, signal } as const
  return {
    name: 'Anneal',
    pids: () => cluster.map(({ pid }) => pid),
    async fill() {
      await waitForMembers(cluster, signal)
      const clients = cluster.map(({ client }) => client)
      for (const name of [bucket, loadBucket]) await prepareBucket(clients, name, 'lww')
      await fillInBatches(first.client, { bucket, keys, valueBytes, signal })
      await fillBucket({ ...writes, bucket: loadBucket, keys: keyCount })
    },
    async makeStale(range) {
      await third.stop()
      await fillBucket({ ...writes, bucket, ...range })
      await third.start(signal)
      await waitForMembers(cluster, signal)
      // This waits until the trees are loaded.
      await readTrees([third], signal)
    },
    isStale: async () => (await waitForEqualTrees(cluster, convergenceMs, signal)).length > 0,
    repair: async (mode) => (await repairThirdNode(cluster, { mode }, signal)).seconds,
    send: annealSender(urls, loadBucket)
  }
}
