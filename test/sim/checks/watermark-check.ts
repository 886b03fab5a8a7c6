import { isAtOrBelow } from '../../../repair/tombstones/watermark-vector.ts'
import { partitionOf } from '../../../ring/token.ts'
import { parseHintRowKey } from '../../../storage/hints/hint-row.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { ConflictMode, Version, Versions } from '../../../storage/versions/version.ts'
import { compareDots, covers, formatDot } from '../../../storage/versions/version-vector.ts'
import type { SimNode } from '../world/sim-node.ts'
import { diesAtMs, hintOnDisk, versionsOfHint, versionsOnDisk } from './disk-inspection.ts'

/**
 * Checks watermarks against the synced contents of the disks. Reports each node whose watermark covers a version that
 * some replica has not seen. `isSuperseded` identifies versions that a collected tombstone superseded. Valid only while
 * no disk has lost acknowledged data.
 */
export function falseWatermarks(
  nodes: readonly SimNode[],
  key: ObjectKey,
  {
    mode,
    isSuperseded
  }: { readonly mode: ConflictMode; readonly isSuperseded: (version: Version) => boolean }
): string[] {
  const ring = nodes.find(({ node }) => node !== null)?.node?.cluster.ring
  if (ring === undefined) return []
  const partition = partitionOf(key.token, ring.partitions)
  const replicas = new Set(ring.replicas(partition))
  const owners = nodes.filter(({ id }) => replicas.has(id))
  const [first, ...others] = owners.map(({ disk }) => disk.peek(key.id))
  const hinted = hintsFor(owners, nodes, key)
  // Fast path: the rows are usually identical.
  const isEqual = others.every((row) => row === first || (row && first?.equals(row)))
  if (isEqual && hinted.length === 0) return []
  const held = owners.map(({ id, disk }) => ({ id, versions: versionsOnDisk(disk, key.id) }))
  const wrong: string[] = []
  for (const { node } of nodes) {
    if (node === null) continue
    const watermark = node.replica.watermarks.vector(partition)
    if (watermark.size === 0) continue
    for (const { id, versions } of [...held, ...hinted]) {
      for (const version of versions) {
        if (!isAtOrBelow(watermark, version.dot)) continue
        const lacking = held.filter((other) => !hasSeen(other.versions, version, mode))
        if (lacking.length === 0 || isSuperseded(version)) continue
        const names = lacking.map((other) => other.id).join(', ')
        wrong.push(
          `the watermark of ${node.id} covers ${formatDot(version.dot)}, which ${id} holds, but it is missing on ${names}`
        )
      }
    }
  }
  return wrong
}

/**
 * Reports the versions lost by deleting a hint. Each version must be on the target's disk, on a majority of the
 * replicas if hints expire, or covered by a watermark.
 */
export function lostWithHint(
  nodes: readonly SimNode[],
  gone: { readonly row: Buffer; readonly bytes: Buffer },
  { mode, hintsExpire }: { readonly mode: ConflictMode; readonly hintsExpire: boolean }
): string[] {
  const ring = nodes.find(({ node }) => node !== null)?.node?.cluster.ring
  if (ring === undefined) return []
  const { target, key } = parseHintRowKey(gone.row)
  const partition = partitionOf(key.token, ring.partitions)
  const replicas = ring.replicas(partition)
  const isSafe = (version: Version): boolean => {
    const holders = nodes.filter(({ disk }) => hasSeen(versionsOnDisk(disk, key.id), version, mode))
    if (holders.some(({ id }) => id === target)) return true
    const count = holders.filter(({ id }) => replicas.includes(id)).length
    return hintsExpire && 2 * count > replicas.length
  }
  return versionsOfHint(gone.row, gone.bytes)
    .filter((version) => {
      const isProven = nodes.some(
        ({ node }) => node?.replica.watermarks.atOrBelow(partition, version.dot) === true
      )
      return !isProven && !isSafe(version)
    })
    .map(
      ({ dot }) =>
        `a hint for ${target} was deleted before ${formatDot(dot)} was durable on its replicas`
    )
}

function hintsFor(
  owners: readonly SimNode[],
  nodes: readonly SimNode[],
  key: ObjectKey
): { id: string; versions: Versions }[] {
  const keepers = nodes.filter(({ disk }) => disk.hasHints)
  return owners.flatMap((owner) =>
    keepers.flatMap(({ id, disk }) => {
      const versions = id === owner.id ? [] : hintOnDisk(disk, owner.id, key)
      return versions.length === 0 ? [] : [{ id: `${id} for ${owner.id}`, versions }]
    })
  )
}

/** Whether a replica holds the version or a successor, or may have collected it. */
export function hasSeen(versions: Versions, version: Version, mode: ConflictMode): boolean {
  if (mode === 'lww' && versions.some((other) => other.timeMs >= version.timeMs)) return true
  const isKnown = versions.some(
    ({ dot, causalContext }) =>
      compareDots(dot, version.dot) === 0 || covers(causalContext, version.dot)
  )
  if (isKnown || diesAtMs(version) === null) return isKnown
  return !versions.some(({ dot }) => covers(version.causalContext, dot))
}
