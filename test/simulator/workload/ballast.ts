import { AnnealError } from '../../../core/errors.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

const bucket = 'ballast'
const valueBytes = 3000
const requestsAtOnce = 32

const payloadFor = (key: string) => Buffer.alloc(valueBytes, `${key} `)

/**
 * Writes keys that the clients never touch to all their replicas. The clients' keys alone fit into one message for each
 * partition, so a crash could not interrupt the stream of a partition. Resolves with the first failure.
 */
export function writeBallast(cluster: SimCluster, count: number): Promise<string | null> {
  return forEachKey(cluster, count, async (key) => {
    const write = { value: payloadFor(key), contentType: 'text/plain', meta: [], w: 'all' } as const
    await cluster.nodeAt(0).data.put(bucket, key, write)
  })
}

/** Checks that those keys have their values. The healing check has shown by then that all replicas are equal. */
export function checkBallast(cluster: SimCluster, count: number): Promise<string | null> {
  return forEachKey(cluster, count, async (key) => {
    const { siblings } = await cluster.nodeAt(0).data.get(bucket, key, {})
    const values = siblings.map(({ value }) => Buffer.from(value ?? []).toString())
    if (values.join() !== payloadFor(key).toString()) throw new Error('the value is lost or wrong')
  })
}

async function forEachKey(cluster: SimCluster, count: number, use: (key: string) => Promise<void>) {
  let failure: string | null = null
  for (let first = 0; first < count && failure === null; first += requestsAtOnce) {
    const uses = Array.from({ length: Math.min(requestsAtOnce, count - first) }, (_, i) =>
      use(`k${first + i}`).catch((thrown: unknown) => {
        failure ??= `${bucket}/k${first + i}: ${AnnealError.from(thrown).message}`
      })
    )
    await cluster.settle(Promise.all(uses))
  }
  return failure
}
