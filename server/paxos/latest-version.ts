import { equalBytes } from '../../core/bytes.ts'
import { except } from '../../core/lists.ts'
import { concludeLone } from '../../repair/ingest/resurrection-rule.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { isLater } from '../../storage/versions/merge.ts'
import { isLive, type Version } from '../../storage/versions/version.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { FoundVersions, Round, RoundRead } from './round-state.ts'

/**
 * Returns the latest of the versions that a round has read, apart from resurrected ones, and stores it on this node. The result
 * is null if there is no such version. It is `undecided` if the replicas cannot tell whether that version was deleted, or if this
 * node's own row was resurrected.
 */
export async function latestVersion(
  context: CoordinatorContext,
  key: ObjectKey,
  own: Version | null,
  found: FoundVersions
): Promise<Version | null | 'undecided'> {
  const copies = [...found]
    .flatMap(([holder, version]) => (version === null ? [] : { holder, version }))
    .sort((a, b) => Number(isLater(b.version, a.version)) - Number(isLater(a.version, b.version)))
  for (const { holder, version } of copies) {
    if (own !== null && !isLater(version, own)) return own
    const { kind } = await context.local.receive(key, [version], holder)
    if (kind !== 'quarantined') return kind === 'taken' ? version : 'undecided'
  }
  if (own === null || !isLive(own, context.clock.now())) return own
  return (await checkLoneValue(context, key, own, found)) ? own : 'undecided'
}

/**
 * Whether no later round can miss the version that this one has read (rule 3). Equal rows on a majority are not enough, because
 * repair also copies versions that no majority has accepted.
 */
export function isChosen(
  { context: { selfId, watermarks }, term }: Round,
  { version, votes, found }: RoundRead,
  own: Version | null
): boolean {
  if (version === null) return true
  const isProven = watermarks.atOrBelow(term.partition, version.dot)
  const agrees = (replica: string) => {
    if (!votes.hasGranted(replica)) return false
    const theirs = replica === selfId ? own : found.get(replica)
    // A replica without a row may have collected the tombstone.
    return theirs
      ? equalBytes(theirs.contentHash, version.contentHash)
      : version.tombstone && isProven
  }
  const wasAccepted = isProven || version.acceptance?.ballot === term.ballot
  return wasAccepted && agrees(selfId) && votes.isMajority(agrees)
}

/** Rule 9: a value that only the proposer has needs a peer check. Its row may have reverted after the others collected the tombstone. */
async function checkLoneValue(
  { selfId, replicasOf, peerCheck, ingest }: CoordinatorContext,
  key: ObjectKey,
  { dot, acceptance }: Version,
  found: FoundVersions
): Promise<boolean> {
  const voteOf = async (peer: string) => {
    if (!found.has(peer)) return 'unknown'
    const answer = await peerCheck.askOne(peer, key, [dot], acceptance?.ballot)
    return answer?.votes[0] ?? 'unknown'
  }
  const peers = except(replicasOf(key), selfId)
  const conclusion = concludeLone(await Promise.all(peers.map(voteOf)))
  if (conclusion === 'quarantine') await ingest.quarantine(key, [dot])
  return conclusion === 'take'
}
