import type { Node } from '../../../server/node/node.ts'
import { parseIndexRowKey } from '../../../storage/rows/key-index.ts'
import { isMalformed, parseObjectKey } from '../../../storage/rows/keys.ts'
import { bucketNameOf } from '../../../storage/rows/stored-bucket.ts'
import type { SimCluster } from '../world/sim-cluster.ts'

/** The time of an event that has not happened. */
export const never = Number.POSITIVE_INFINITY

/** A put. Each key is written once, and never deleted. */
export interface TenantWrite {
  readonly key: string
  readonly calledMs: number
  /** When a strict majority acknowledged it. */
  acknowledgedMs: number
  /** When a client first knew that it had taken effect, from any acknowledgement or from a read. */
  seenMs: number
}

/** A call that drops the keys. A change of the type is not one, so it excuses no loss. */
export interface TenantDrop {
  readonly calledMs: number
  /** When the call returned, failed, or lost its node. */
  endedMs: number
  isAcknowledged: boolean
}

/** What the clients of one bucket have seen, and when. It knows nothing of generations. */
export class TenantHistory {
  readonly bucket: string
  readonly writes: TenantWrite[] = []
  readonly drops: TenantDrop[] = []

  constructor(bucket: string) {
    this.bucket = bucket
  }

  /** Whether a read that began at `readMs` must not find the write. */
  mustBeGone({ seenMs }: TenantWrite, readMs: number): boolean {
    return this.drops.some(
      ({ isAcknowledged, calledMs, endedMs }) =>
        isAcknowledged && seenMs < calledMs && endedMs < readMs
    )
  }

  /** Whether a read that began at `readMs` and ends now must find the write. A failed drop comes before later writes, or never. */
  mustBeThere({ calledMs, acknowledgedMs }: TenantWrite, readMs: number): boolean {
    return acknowledgedMs < readMs && this.drops.every(({ endedMs }) => endedMs < calledMs)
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
