import { allPartitions } from '../../../ring/ring.ts'
import { keyLogRange } from '../../../storage/rows/keys.ts'
import { encodeSealed } from '../../../storage/rows/row-codec.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimNode } from '../world/sim-node.ts'

/**
 * A `damaged` page fails its checksum. A `garbled` one has wrong bytes and passes it. A log that is `hidden` makes its node
 * believe that proofs have covered all entries, which also takes the page in its memory away.
 */
export const keyLogFaults = ['lost', 'truncated', 'damaged', 'garbled', 'hidden'] as const

const checksumBytes = 8

/** Returns the row ids of the pages on the disk, in their order. */
export function keyLogPagesOf({ disk }: SimNode): string[] {
  return disk.rowsOf(keyLogRange.from.toString('latin1')).sort()
}

/** Harms the key log of a node, which may be running. */
export function strikeKeyLog(
  host: SimNode,
  fault: (typeof keyLogFaults)[number],
  random: SeededRandom
): void {
  const { disk, node } = host
  if (fault === 'hidden') {
    if (node === null) return
    for (const partition of allPartitions(node.trees)) {
      for (const { id } of node.cluster.others)
        node.keyLog.noteProof(partition, id, node.keyLog.endOf(partition))
    }
    return
  }
  for (const id of keyLogPagesOf(host)) {
    const stored = Buffer.from(disk.peek(id) ?? [])
    if (fault === 'lost') disk.overwrite(id, null)
    else if (stored.length > checksumBytes && random.chance(0.5)) {
      const at = checksumBytes + random.int(stored.length - checksumBytes)
      stored.writeUInt8(stored.readUInt8(at) ^ (1 << random.int(8)), at)
      const content = stored.subarray(checksumBytes, fault === 'truncated' ? at : undefined)
      const resealed = encodeSealed(Buffer.from(id, 'latin1'), content)
      disk.overwrite(id, fault === 'damaged' ? stored : resealed)
    }
  }
}
