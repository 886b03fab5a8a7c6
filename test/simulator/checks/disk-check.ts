import { parseObjectKey, valueRowKey } from '../../../storage/rows/keys.ts'
import { isLargeValue } from '../../../storage/versions/object-codec.ts'
import { formatDot } from '../../../storage/versions/version-vector.ts'
import type { SimDisk } from '../world/sim-disk.ts'
import { versionsOnDisk } from './disk-inspection.ts'

interface Owned {
  readonly id: string
  readonly disk: SimDisk
}

/** Finds dots that identify more than one payload across all disks. */
export function dotsWithTwoPayloads(nodes: readonly Owned[]): string[] {
  const payloads = new Map<string, string>()
  const wrong: string[] = []
  for (const { disk } of nodes) {
    for (const rowId of disk.rowsOf('o')) {
      for (const version of versionsOnDisk(disk, rowId)) {
        const dot = formatDot(version.dot)
        const hash = Buffer.from(version.contentHash).toString('hex')
        if ((payloads.get(dot) ?? hash) !== hash) wrong.push(`dot ${dot} identifies two payloads`)
        payloads.set(dot, hash)
      }
    }
  }
  return wrong
}

/** Finds large-value rows that no version refers to. */
export function orphanedValues(nodes: readonly Owned[]): string[] {
  return nodes.flatMap(({ id, disk }) => {
    const owned = new Set<string>()
    for (const rowId of disk.rowsOf('o')) {
      const key = parseObjectKey(Buffer.from(rowId, 'latin1'))
      for (const version of versionsOnDisk(disk, rowId)) {
        if (isLargeValue(version)) owned.add(valueRowKey(key, version.dot).toString('latin1'))
      }
    }
    const left = disk.rowsOf('v').filter((rowId) => !owned.has(rowId))
    return left.length === 0 ? [] : [`${id} keeps ${left.length} values that belong to no version`]
  })
}
