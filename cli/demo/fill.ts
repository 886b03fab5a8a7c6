import { batches, consecutive } from '../../core/lists.ts'
import { forEachAtOnce } from '../../core/waiting.ts'
import { amount } from '../../core/wording.ts'
import { batchWithRetries } from '../bulk/retry.ts'
import type { Say } from './demo-cluster.ts'
import type { NodeProcess } from './node-process.ts'

const bucket = 'demo'
const keysPerBatch = 250
const batchesAtOnce = 4
const valueBytes = 100

/** Writes keys to all replicas through one node. A second call replaces the same keys. */
export async function fill(
  { client }: NodeProcess,
  keys: number,
  say: Say
): Promise<{ keysWritten: number }> {
  const operationOf = (number: number) => ({
    op: 'set' as const,
    bucket,
    key: `key-${String(number).padStart(6, '0')}`,
    siblings: [{ value: `value ${number} `.padEnd(valueBytes, '.'), contentType: 'text/plain' }]
  })
  const write = async (numbers: readonly number[]) => {
    await batchWithRetries(client, [200], numbers.map(operationOf), { w: 'all', timeoutMs: 60_000 })
  }
  await forEachAtOnce(batches(consecutive(0, keys), keysPerBatch), batchesAtOnce, write)
  say(
    `wrote ${amount(keys, 'key')} of ${amount(valueBytes, 'byte')} to the bucket ${bucket}, on all replicas`
  )
  return { keysWritten: keys }
}
