import {
  coversVersion,
  isAtOrBelow,
  type WatermarkVector
} from '../../../repair/tombstones/watermark-vector.ts'
import type { Ring } from '../../../ring/ring.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import { parseHintRowKey } from '../../../storage/hints/hint-row.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { modeOf } from '../../../storage/rows/stored-bucket.ts'
import { isLater } from '../../../storage/versions/merge.ts'
import type { ConflictMode, Version, Versions } from '../../../storage/versions/version.ts'
import { compareDots, covers, formatDot } from '../../../storage/versions/version-vector.ts'
import type { SimNode } from '../world/sim-node.ts'
import { diesAtMs, hintOnDisk, versionsOfHint, versionsOnDisk } from './disk-inspection.ts'
import type { LayoutHistory } from './layout-history.ts'

export interface WatermarkCheckOptions {
  readonly mode: ConflictMode
  /** Identifies versions that a collected tombstone superseded. */
  readonly isSuperseded: (version: Version) => boolean
  readonly layouts: LayoutHistory
}

/**
 * Checks watermarks against the synced contents of the disks. Reports each node whose watermark covers a version that
 * some filled replica has not seen. Valid only while no disk has lost acknowledged data. `gone` adds the versions of
 * a hint that has just been deleted.
 */
export function falseWatermarks(
  nodes: readonly SimNode[],
  key: ObjectKey,
  { mode, isSuperseded, layouts }: WatermarkCheckOptions,
  gone: Versions = []
): string[] {
  const rows = nodes.map(({ id, disk }) => ({ id, versions: versionsOnDisk(disk, key.id) }))
  const held = [...rows.filter(({ versions }) => versions.length > 0), ...hintsOf(nodes, key)]
  if (gone.length > 0) held.push({ id: 'a deleted hint', versions: gone })
  const versions = held.flatMap(({ id, versions }) => versions.map((version) => ({ id, version })))
  const wrong: string[] = []
  for (const { node } of nodes) {
    if (node === null || versions.length === 0) continue
    const { ring } = node.cluster
    const partition = partitionOf(key.ringPosition, ring.partitions)
    const watermark = node.replica.watermarks.vector(partition)
    if (watermark.size === 0) continue
    const owners = nodes.filter(
      (one) => ring.holds(partition, one.id) && layouts.isFilled(one, partition, ring)
    )
    if (isOnAll(owners, held, key)) continue
    for (const { id, version } of versions) {
      if (!isAtOrBelow(watermark, version.dot)) continue
      const isSpared = (one: SimNode) =>
        isSupersededByCollectable(version, versions, layouts.watermarkOf(one, partition))
      const lacking = owners
        .filter(({ disk }) => !hasSeen(versionsOnDisk(disk, key.id), version, mode))
        .filter((one) => !layouts.hasChanged || !isSpared(one))
      if (lacking.length === 0 || isSuperseded(version)) continue
      const names = lacking.map((other) => other.id).join(', ')
      wrong.push(
        `the watermark of ${node.id} covers ${formatDot(version.dot)}, which ${id} holds, but it is missing on ${names}`
      )
    }
  }
  return wrong
}

/**
 * A new replica gets neither a collectable version nor what it superseded. The excuse is the dead successor on a disk. The
 * watermark is a further demand, because it must keep both out.
 */
function isSupersededByCollectable(
  { dot }: Version,
  held: readonly { version: Version }[],
  watermark: WatermarkVector
): boolean {
  return held.some(
    ({ version }) =>
      diesAtMs(version) !== null &&
      covers(version.causalContext, dot) &&
      coversVersion(watermark, version)
  )
}

/** The usual case: only the owners hold the key, and their rows are identical. */
function isOnAll(
  owners: readonly SimNode[],
  held: readonly { id: string }[],
  key: ObjectKey
): boolean {
  const [first, ...others] = owners.map(({ disk }) => disk.peek(key.id))
  return (
    first !== undefined &&
    held.length === owners.length &&
    others.every((row) => row?.equals(first))
  )
}

/**
 * Reports the versions lost by deleting a hint. Each version must be on the target's disk or covered by a watermark.
 * If hints expire, the target has stopped being a replica, or the keeper is leaving, a majority of every layout in force
 * will do. The caller verifies the watermark against the disks, by passing the versions to `falseWatermarks`.
 */
export function lostWithHint(
  nodes: readonly SimNode[],
  gone: { readonly keeper: string; readonly row: Buffer; readonly bytes: Buffer },
  options: {
    readonly hintsExpire: boolean
    readonly layouts: LayoutHistory
  }
): string[] {
  const { hintsExpire, layouts } = options
  const rings = nodes.flatMap(({ node }) => node?.cluster.ring ?? [])
  const { target, key } = parseHintRowKey(gone.row)
  // A run also writes to buckets of other types than that of its main one.
  const mode = modeOf(key)
  const partition = partitionOf(key.ringPosition, rings[0]?.partitions ?? 1)
  const isFormer = (ring: Ring) => !ring.replicas(partition).includes(target)
  const hasGivenUp = nodes.some((node) => node.id === target && layouts.hasGivenUp(node, key))
  const isLeaving = nodes.some(
    ({ id, node }) => id === gone.keeper && node?.cluster.ring.memberIds.includes(id) === false
  )
  const mayGoElsewhere =
    hintsExpire || hasGivenUp || isLeaving || (layouts.hasChanged && rings.some(isFormer))
  const isSafe = (version: Version): boolean => {
    const holds = ({ id, disk }: SimNode) =>
      hasSeen(versionsOnDisk(disk, key.id), version, mode) ||
      (layouts.hasChanged && hasSeen(hintOnDisk(disk, id, key), version, mode))
    const holders = nodes.filter(holds).map(({ id }) => id)
    const isMajority = (replicas: readonly string[] = []) =>
      2 * replicas.filter((id) => holders.includes(id)).length > replicas.length
    const isOnMajorities = ({ inForce }: Ring) =>
      inForce.every(({ replicas }) => isMajority(replicas[partition]))
    return holders.includes(target) || (mayGoElsewhere && rings.some(isOnMajorities))
  }
  return versionsOfHint(gone.row, gone.bytes)
    .filter((version) => {
      const isProven = nodes.some(
        ({ node }) => node?.replica.watermarks.atOrBelow(partition, version.dot) === true
      )
      return rings.length > 0 && !isProven && !isSafe(version)
    })
    .map(
      ({ dot }) =>
        `a hint for ${target} was deleted before ${formatDot(dot)} was durable on its replicas`
    )
}

function hintsOf(nodes: readonly SimNode[], key: ObjectKey): { id: string; versions: Versions }[] {
  const keepers = nodes.filter(({ disk }) => disk.hasHints)
  return keepers.flatMap(({ id, disk }) =>
    nodes.flatMap((target) => {
      const versions = hintOnDisk(disk, target.id, key)
      return versions.length === 0 ? [] : [{ id: `${id} for ${target.id}`, versions }]
    })
  )
}

/** Whether a replica holds the version or a successor, or may have collected it. */
export function hasSeen(versions: Versions, version: Version, mode: ConflictMode): boolean {
  if (version.acceptance) {
    const [held] = versions
    return held === undefined ? diesAtMs(version) !== null : !isLater(version, held)
  }
  if (mode === 'lww' && versions.some((other) => other.timeMs >= version.timeMs)) return true
  const isKnown = versions.some(
    ({ dot, causalContext }) =>
      compareDots(dot, version.dot) === 0 || covers(causalContext, version.dot)
  )
  if (isKnown || diesAtMs(version) === null) return isKnown
  return !versions.some(({ dot }) => covers(version.causalContext, dot))
}
