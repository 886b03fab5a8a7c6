import { keyName } from '../../../cli/bench/keys.ts'
import { differingPartitions, treesTimeoutMs } from '../../../cli/demo/differing-partitions.ts'
import type { AnnealClient, TreeStatus } from '../../../client/index.ts'
import { sum } from '../../../core/lists.ts'

const sampledKeysMax = 300
const findingsMax = 10

type Nodes = readonly { readonly id: string; readonly client: AnnealClient }[]

/** The result of comparing all replicas at the end of a benchmark. */
export interface Proof {
  readonly equal: boolean
  readonly partitions: number
  /** The rows that each node hashed, including tombstones. */
  readonly rows: number
  readonly sampledKeys: number
  readonly findings: readonly string[]
}

/** Picks keys to compare: `preferred` ones for up to half of the sample, the rest spread evenly. */
export function sampleKeys(keyCount: number, preferred: readonly number[] = []): string[] {
  const even = Array.from({ length: sampledKeysMax }, (_, index) =>
    Math.floor((index * keyCount) / sampledKeysMax)
  )
  const chosen = new Set([...preferred.slice(0, sampledKeysMax / 2), ...even])
  return [...chosen].slice(0, sampledKeysMax).map(keyName)
}

/** Makes every node recompute its trees from its rows, then compares the trees and the digests of `keys`. */
export async function proveEqual(
  nodes: Nodes,
  bucket: string,
  keys: readonly string[],
  signal: AbortSignal
): Promise<Proof> {
  const findings: string[] = []
  const trees: (readonly TreeStatus[])[] = []
  // One node at a time, because they share a disk.
  for (const { id, client } of nodes) {
    const own = await client.trees({ verify: true, signal, timeoutMs: treesTimeoutMs })
    trees.push(own)
    for (const { partition, leaves = [] } of own.filter((tree) => !tree.verified)) {
      const where = `leaves ${leaves.slice(0, findingsMax).join(', ')} of partition ${partition}`
      findings.push(`the tree of ${id} did not match its rows in ${where}`)
    }
  }
  for (const partition of differingPartitions(trees.flat())) {
    findings.push(`the roots of partition ${partition} differ`)
  }
  for (const key of keys) {
    signal.throwIfAborted()
    const found = await Promise.all(
      nodes.map((node) => node.client.key(bucket, key, { local: true }))
    )
    const held = found.map(({ replicas: [own] }) => `${own?.state} ${own?.digest ?? ''}`)
    const isEqual = held.every((one) => one === held[0] && one.startsWith('ok'))
    if (!isEqual) findings.push(`the replicas of ${key} are: ${held.join(', ')}`)
  }
  const [first = []] = trees
  return {
    equal: findings.length === 0,
    partitions: first.length,
    rows: sum(first.map((tree) => tree.keys)),
    sampledKeys: keys.length,
    findings: findings.slice(0, findingsMax)
  }
}
