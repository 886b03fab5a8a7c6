import {
  type Conclusions,
  conclude,
  concludeUnheld
} from '../../../repair/ingest/resurrection-rule.ts'
import { isAtOrBelow, type WatermarkVector } from '../../../repair/tombstones/watermark-vector.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { isKnown } from '../../../storage/versions/merge.ts'
import type { ConflictMode, Version, Versions } from '../../../storage/versions/version.ts'
import {
  type Dot,
  emptyVector,
  formatDot,
  sameDot
} from '../../../storage/versions/version-vector.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'

export interface ReplicaCopy {
  readonly replica: string
  readonly versions: Versions
  /** The name of the replica's watermark. Empty if it has none, and for hints. */
  readonly watermark: Uint8Array
}

/** A version that may be resurrected: `holder` returned it, and `denier` no longer has it. */
export interface Suspect {
  readonly version: Version
  readonly holder: string
  readonly denier: string
  /** The denier's watermark. Null if it is unknown here, and so may be below the version. */
  readonly watermark: WatermarkVector | null
}

type Context = Pick<
  CoordinatorContext,
  'selfId' | 'watermarks' | 'ingest' | 'peerCheck' | 'partitionOf' | 'replicasOf'
>

// These functions apply the resurrection rule to reads. If one replica returns a version that another once had and now
// lacks, a peer check decides whether the version was lost there or resurrected from an old disk.

/**
 * Finds the suspects among the copies. A version above a replica's watermark is not suspect, because it may not have
 * arrived yet.
 */
export function findSuspects(
  context: Context,
  copies: readonly ReplicaCopy[],
  mode: ConflictMode
): Suspect[] {
  const suspects: Suspect[] = []
  for (const { replica: denier, versions: held, watermark: name } of copies) {
    if (name.length === 0) continue
    const watermark = context.watermarks.vectorNamed(name.toHex())
    for (const { replica: holder, versions } of copies) {
      for (const version of versions) {
        if (isKnown(held, version, mode)) continue
        if (watermark !== null && !isAtOrBelow(watermark, version.dot)) continue
        suspects.push({ version, holder, denier, watermark })
      }
    }
  }
  return suspects
}

/** Returns a conclusion for every suspect. */
export async function checkSuspects(
  context: Context,
  key: ObjectKey,
  suspects: readonly Suspect[]
): Promise<Conclusions> {
  const cleared = suspects.map(({ version }) => [formatDot(version.dot), 'take'] as const)
  const denied = await confirmDenials(context, key, suspects)
  // The only holder of a version must not vote on it, or it would confirm its own resurrection.
  const soleHolder = ({ version, holder }: Suspect) =>
    denied.some((other) => other.holder !== holder && sameDot(other.version.dot, version.dot))
      ? null
      : holder
  const checks = [...Map.groupBy(denied, soleHolder)].map(async ([sender, group]) => {
    const dots = new Map(group.map(({ version: { dot } }) => [formatDot(dot), dot]))
    const required = group.findLast(({ watermark }) => watermark !== null)?.watermark ?? null
    return [...(await askReplicas(context, key, [...dots.values()], sender, required, conclude))]
  })
  return new Map([...cleared, ...(await Promise.all(checks)).flat()])
}

/** Whether all replicas once had these versions and have since deleted them. */
export async function areVersionsDeleted(
  context: Context,
  key: ObjectKey,
  dots: readonly Dot[]
): Promise<boolean> {
  // After a restore, a client may name an incarnation that no node remembers. Once that has ended, its versions count as deleted.
  for (const dot of dots)
    context.watermarks.reports.noteOrphans({ dot, causalContext: emptyVector })
  const conclusions = await askReplicas(context, key, dots, null, null, concludeUnheld)
  return dots.every((dot) => conclusions.get(formatDot(dot)) === 'quarantine')
}

/** Collects the votes of all replicas except `sender`. `required` defaults to the local watermark. */
async function askReplicas(
  context: Context,
  key: ObjectKey,
  dots: readonly Dot[],
  sender: string | null,
  required: WatermarkVector | null,
  decide: typeof conclude
): Promise<Conclusions> {
  const { selfId, partitionOf, peerCheck, ingest, replicasOf, watermarks } = context
  const votesHere = sender !== selfId && replicasOf(key).includes(selfId)
  const own = votesHere ? await ingest.voter.votesForPeer(key, dots) : null
  const watermark = required ?? watermarks.vector(partitionOf(key))
  return peerCheck.ask({ key, dots, sender, watermark, ownVotes: own, tally: decide, ballot: null })
}

/** Asks each denier with an unknown watermark, and drops the suspects that it does not deny. */
async function confirmDenials(
  context: Context,
  key: ObjectKey,
  suspects: readonly Suspect[]
): Promise<Suspect[]> {
  const denied = suspects.filter(({ watermark }) => watermark !== null)
  const unconfirmed = suspects.filter(({ watermark }) => watermark === null)
  const ask = async ([denier, own]: [string, Suspect[]]) => {
    const dots = own.map(({ version }) => version.dot)
    const reply = await context.peerCheck.askOne(denier, key, dots)
    for (const [i, suspect] of own.entries()) {
      const vote = reply?.votes[i] ?? 'lacks'
      if (vote !== 'lacks' && vote !== 'unsure') continue
      denied.push({ ...suspect, watermark: reply?.floor ?? null })
    }
  }
  await Promise.all([...Map.groupBy(unconfirmed, ({ denier }) => denier)].map(ask))
  return denied
}
