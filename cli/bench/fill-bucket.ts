import { setTimeout as sleep } from 'node:timers/promises'
import type { AnnealClient, BucketProperties } from '../../client/index.ts'
import { failedExit } from '../common/exit.ts'
import { waitFor } from '../common/wait-for.ts'
import { keyName } from './keys.ts'
import {
  type LoadConnection,
  type LoadOperation,
  type LoadTarget,
  withLoadConnections
} from './load-connection.ts'

/** The statuses of an overloaded node. A refused write is repeated for about a minute. */
const refusals = ['429', '503']
const retryMs = 100
const retriesMax = 600
const progressMs = 10_000

export interface FillPlan extends LoadTarget {
  readonly operation: LoadOperation
  readonly keys: number
  /** Default: 0. */
  readonly firstKey?: number
  readonly signal?: AbortSignal
  /** Receives the number of written keys every ten seconds. */
  readonly onProgress?: (written: number) => void
}

/** Writes each key once. Rejects at the first key that cannot be written. */
export async function fillBucket(plan: FillPlan): Promise<void> {
  const { keys, firstKey = 0 } = plan
  let started = 0
  let written = 0
  const drive = async (connection: LoadConnection): Promise<void> => {
    while (started < keys) {
      await writeKey(connection, plan, firstKey + started++)
      written++
    }
  }
  const progress = setInterval(() => plan.onProgress?.(written), progressMs)
  try {
    await withLoadConnections(plan, (connections) => Promise.all(connections.map(drive)))
  } finally {
    clearInterval(progress)
  }
}

async function writeKey(connection: LoadConnection, plan: FillPlan, key: number): Promise<void> {
  for (let retries = 0; ; retries++) {
    plan.signal?.throwIfAborted()
    const failure = await connection.perform(plan.operation, key)
    if (failure === null) return
    if (!refusals.includes(failure) || retries === retriesMax) {
      throw failedExit(`${keyName(key)} could not be written to bucket ${plan.bucket}: ${failure}`)
    }
    await sleep(retryMs)
  }
}

/** Sets the type of a bucket, and waits until the node of each client knows it. */
export async function prepareBucket(
  clients: readonly AnnealClient[],
  bucket: string,
  type: BucketProperties['type']
): Promise<void> {
  await clients[0]?.setBucket(bucket, { type })
  for (const client of clients) {
    const isKnown = async () => (await client.bucket(bucket)).type === type
    await waitFor(`${client.nodes[0]} to learn that bucket ${bucket} is ${type}`, null, isKnown)
  }
}
