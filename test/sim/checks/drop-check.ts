import type { Node } from '../../../server/node/node.ts'
import { parseIndexRowKey } from '../../../storage/rows/key-index.ts'
import { isMalformed, parseObjectKey } from '../../../storage/rows/keys.ts'
import {
  bucketNameOf,
  compareGenerations,
  firstGeneration,
  type Generation
} from '../../../storage/rows/stored-bucket.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

/** A put that a strict majority has acknowledged. Each key is written once, and never deleted. */
export interface TenantWrite {
  readonly key: string
  readonly acknowledgedMs: number
  /** The generation that the coordinator had when it answered. */
  readonly generation: Generation
}

/** What the clients of one bucket were promised. */
export class TenantHistory {
  readonly bucket: string
  readonly writes: TenantWrite[] = []
  /** The greatest generation that a drop or a change of the type has acknowledged. */
  generation = firstGeneration
  /** When the latest acknowledged drop was called. */
  droppedBeforeMs = 0

  constructor(bucket: string) {
    this.bucket = bucket
  }

  noteGeneration(generation: Generation): void {
    if (compareGenerations(generation, this.generation) > 0) this.generation = generation
  }

  /** Whether a read that begins now must not find the write. */
  isDropped({ acknowledgedMs }: TenantWrite): boolean {
    return acknowledgedMs < this.droppedBeforeMs
  }
}

/** Reports each version of these buckets that the node quarantines. None of them is ever superseded. */
export function watchQuarantine(
  node: Node,
  buckets: readonly string[],
  report: (detail: string) => void
): void {
  const { quarantine } = node.replica
  const add = quarantine.add.bind(quarantine)
  quarantine.add = (entries) => {
    for (const { key } of entries) {
      const name = bucketNameOf(key.bucket)
      if (buckets.includes(name)) report(`${node.id} quarantines ${key.key} of ${name}`)
    }
    return add(entries)
  }
}

/** Names a node that still has a row or an index entry of an earlier generation. */
export function droppedRowLeft({ present }: SimCluster): string | null {
  for (const { id, node, disk } of present) {
    const rowsOf = (kind: string) =>
      disk
        .rowsWritten(kind)
        .map((row) => Buffer.from(row, 'latin1'))
        .filter((row) => !isMalformed(row))
    const names = [...rowsOf('o').map(parseObjectKey), ...rowsOf('i').map(parseIndexRowKey)]
    const left = names.find(({ bucket }) => node?.cluster.generations.isDropped(bucket))
    if (left !== undefined)
      return `${id} keeps ${left.key} of the dropped ${bucketNameOf(left.bucket)}`
  }
  return null
}

/** After healing, checks that exactly the writes of the last generation are there. */
export async function wrongTenantKeys(
  cluster: SimCluster,
  node: Node,
  history: TenantHistory
): Promise<string[]> {
  const { bucket, writes } = history
  const last = node.cluster.generationOf(bucket)
  if (compareGenerations(last, history.generation) < 0) return [`a drop of ${bucket} was undone`]
  const reads = writes.map(async (write) => {
    const { state } = await node.data.get(bucket, write.key, { r: 'all', timeoutMs: 30_000 })
    if (state === 'found')
      return history.isDropped(write) ? [`${write.key} of ${bucket} has survived a drop`] : []
    return compareGenerations(write.generation, last) === 0
      ? [`${write.key} of ${bucket} is lost`]
      : []
  })
  return (await cluster.settle(Promise.all(reads))).flat()
}
