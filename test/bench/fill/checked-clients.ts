import { randomBytes, randomInt } from 'node:crypto'
import { keyName } from '../../../cli/bench/keys.ts'
import type { NodeProcess } from '../../../cli/demo/node-process.ts'
import type { Cluster } from '../cluster.ts'
import type { Send } from '../illness/open-loop.ts'
import { type FillBench, fillBucketName, patientClient } from './bench-nodes.ts'

/** A step of this prime visits every key before it visits one again. */
const keyStep = 1_000_003

/** Reads, overwrites and deletes loaded keys through the first two nodes, and remembers what was acknowledged. */
export function checkedClients({ keys, valueBytes }: FillBench, [first, second]: Cluster) {
  /** The etag of the last write of each key, or null after a delete. */
  const acknowledged = new Map<string, string | null>()
  let writes = 0
  const send: Send = async ({ operation, node }, signal) => {
    const { client } = node === 0 ? first : second
    if (operation === 'get') return client.get(fillBucketName, keyName(randomInt(keys)), { signal })
    const key = keyName((++writes * keyStep) % keys)
    // A write that fails may still have been applied.
    acknowledged.delete(key)
    if (writes % 3 === 0) {
      await client.delete(fillBucketName, key, { signal })
      return acknowledged.set(key, null)
    }
    const { etag } = await client.put(fillBucketName, key, randomBytes(valueBytes), { signal })
    return acknowledged.set(key, etag)
  }
  /** Rejects unless the replica of `node` has every acknowledged write and delete. Returns their number. */
  const check = async (node: NodeProcess): Promise<number> => {
    const client = patientClient(node)
    for (const [key, etag] of acknowledged) {
      const { replicas } = await client.key(fillBucketName, key, { local: true })
      const live = replicas.flatMap(({ versions }) => versions).filter((one) => !one.tombstone)
      const found = live.map((version) => version.etag).join() || null
      if (found === etag) continue
      throw new Error(`${node.id} has ${found ?? 'no value'} for ${key}, not ${etag ?? 'a delete'}`)
    }
    return acknowledged.size
  }
  return { send, check }
}
