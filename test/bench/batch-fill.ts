import { randomBytes } from 'node:crypto'
import { keyName } from '../../cli/bench/keys.ts'
import { waitFor } from '../../cli/common/wait-for.ts'
import { type AnnealClient, AnnealClientError } from '../../client/index.ts'
import { batches, consecutive } from '../../core/lists.ts'
import { forEachAtOnce } from '../../core/waiting.ts'

interface BatchFill {
  readonly bucket: string
  readonly keys: number
  /** Default: 0. */
  readonly firstKey?: number
  readonly valueBytes: number
  readonly signal: AbortSignal
}

const batchesInFlight = 4

/** Returns the size of a batch of a fill. An etcd transaction takes at most 128 operations and 1.5 MiB. */
export function keysPerBatch({ valueBytes }: Pick<BatchFill, 'valueBytes'>): number {
  return Math.min(128, Math.ceil((256 * 1024) / (valueBytes + 1)))
}

/** Gives each key a random value. This is about one and a half times as fast as single puts. */
export function fillInBatches(client: AnnealClient, fill: BatchFill): Promise<void> {
  const write = async (numbers: readonly number[]) => {
    fill.signal.throwIfAborted()
    await putAll(client, numbers.map(keyName), fill)
  }
  const all = batches(consecutive(fill.firstKey ?? 0, fill.keys), keysPerBatch(fill))
  return forEachAtOnce(all, batchesInFlight, write)
}

/** Writes random values in one batch. It repeats the puts that an overloaded node refuses or does not finish in time. */
async function putAll(
  client: AnnealClient,
  keys: readonly string[],
  { bucket, valueBytes, signal }: BatchFill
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
