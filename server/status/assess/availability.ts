import { distinct, idsOf } from '../../../core/lists.ts'
import { maxBy } from '../../../core/order.ts'
import { capitalized } from '../../../core/wording.ts'
import { isMetBy, isVotingMajority } from '../../../ring/quorum.ts'
import { allPartitions } from '../../../ring/ring.ts'
import { Fallbacks } from '../../quorum/sloppy-quorum.ts'
import type { ClusterView } from '../cluster-view.ts'
import type { Liveness } from './liveness.ts'
import { reportedDiskRefusal } from './reported.ts'

/** Which keys clients can read and write with the default quorums. */
export interface Availability {
  /** The fraction of the keys that cannot be read. All partitions have about the same number of keys. */
  readonly unreadable: number
  /** The fraction of the keys that cannot be written. */
  readonly unwritable: number
  /** The most replicas of one partition that are down. */
  readonly copiesMissing: number
  /** A summary, without its final full stop. */
  readonly text: string
  /** What to do if keys are unavailable. */
  readonly advice: string
}

/** The replicas of one partition. */
interface CopyCount {
  readonly running: number
  readonly total: number
}

const numberWords = ['none', 'one', 'two', 'three', 'four', 'five', 'six', 'seven', 'eight', 'nine']

/** Decides, by the rules of the coordinators, which partitions still reach their default quorums. */
export function assessAvailability(view: ClusterView, liveness: Liveness): Availability {
  const { ring } = view
  const { isUp, members, answered, down } = liveness
  const isBehind = liveness.listedIn(({ behind }) => behind)
  const full = idsOf(
    members.filter(({ answer, isReachable, acceptsWrites }) =>
      answer ? reportedDiskRefusal(answer.facts) !== null : isReachable && !acceptsWrites
    )
  )
  const canWrite = (id: string) => isUp(id) && !full.includes(id)
  const isMet = quorumCheck(view, liveness)
  const failing = { r: 0, w: 0 }
  const needed = new Set<string>()
  const copies: CopyCount[] = []
  for (let partition = 0; partition < ring.partitions; partition++) {
    const replicas = ring.replicas(partition)
    const canRead = (id: string) => isUp(id) && !isBehind(id, partition)
    // Fallbacks have only the latest writes, so a read needs a replica too.
    const failsReads = !replicas.some(canRead) || !isMet('r', partition, canRead)
    const failsWrites = replicas.length === 0 || !isMet('w', partition, canWrite)
    if (failsReads) failing.r++
    if (failsWrites) failing.w++
    if (failsReads || failsWrites) for (const id of replicas) needed.add(id)
    copies.push({ running: replicas.filter(isUp).length, total: replicas.length })
  }
  const unreadable = failing.r / ring.partitions
  const unwritable = failing.w / ring.partitions
  const copiesMissing = Math.max(0, ...copies.map(({ running, total }) => total - running))
  const lagging = idsOf(answered.filter(({ facts }) => unreadable > 0 && facts.behind.length > 0))
  const causes = [
    down.length > 0 && liveness.sayDown(down),
    unwritable > 0 &&
      full.length > 0 &&
      liveness.namesThat(full, 'has a full disk', 'have full disks'),
    lagging.length > 0 && liveness.namesThat(lagging, 'is catching up', 'are catching up'),
    view.shortage !== null && `there are too few ${liveness.hosts.isShared ? 'hosts' : 'members'}`
  ].filter(Boolean)
  const sparesConsistentKeys =
    unreadable + unwritable > 0 && servesConsistentKeys(view, liveness, canWrite)
  const effect =
    describeLoss(unreadable, unwritable, sparesConsistentKeys) ??
    describeCopies(copiesMissing, copies)
  const text = causes.length === 0 ? effect : `${causes.join(', and ')}. ${capitalized(effect)}`
  // A member of another group may be down too, but its return would help no key.
  const awaited = down.filter((id) => needed.has(id))
  const advice = adviceFor(liveness, awaited, unwritable > 0 ? full : [], lagging)
  return { unreadable, unwritable, copiesMissing, text, advice }
}

function adviceFor(
  liveness: Liveness,
  down: readonly string[],
  full: readonly string[],
  lagging: readonly string[]
): string {
  const steps = [
    down.length > 0 && `bring back ${liveness.names(down)}`,
    full.length > 0 && `delete keys, or free or add disk space on ${liveness.names(full)}`,
    lagging.length > 0 && `let repair finish on ${liveness.names(lagging)}`
  ].filter(Boolean)
  const advice = steps.join('; ') || 'see `anneal node status`'
  return down.length === 0 ? advice : `${advice}. Until then, a lower \`r\` or \`w\` may succeed`
}

/** Returns a function that tells whether a coordinator in each region with a running node can reach a partition's quorum. */
function quorumCheck({ ring, quorumOf, hasFallbacks }: ClusterView, liveness: Liveness) {
  const running = ring.memberIds.filter(liveness.isUp)
  const regions = distinct(running.map(ring.regionOf))
  return (operation: 'r' | 'w', partition: number, serves: (id: string) => boolean): boolean => {
    const replicas = ring.replicas(partition)
    const counted = new Set(replicas.filter(serves))
    const down = hasFallbacks ? replicas.filter((id) => !liveness.isUp(id)) : []
    const spares = down.length === 0 ? [] : ring.preferenceList(partition).slice(replicas.length)
    const fallbacks = new Fallbacks(spares.filter(serves), replicas, ring)
    for (const replica of down) if (fallbacks.take(replica) !== null) counted.add(replica)
    return regions.every((region) =>
      isMetBy(quorumOf(operation, partition, region), (id) => counted.has(id))
    )
  }
}

/** Whether the consistent keys of any partition are available. They need a majority of the replicas, whatever `r` and `w` are. */
function servesConsistentKeys(
  { ring }: ClusterView,
  liveness: Liveness,
  canWrite: (id: string) => boolean
): boolean {
  if (!liveness.answered.some(({ facts }) => facts.votes)) return false
  const abstains = liveness.listedIn(({ votes }) => votes?.abstentions)
  return allPartitions(ring).some((partition) =>
    isVotingMajority(ring, partition, (id) => canWrite(id) && !abstains(id, partition))
  )
}

/** Says which share of the keys is unavailable; null if all keys are available. */
function describeLoss(
  unreadable: number,
  unwritable: number,
  sparesConsistentKeys: boolean
): string | null {
  const scope = sparesConsistentKeys ? ' outside the consistent buckets' : ''
  const cannot = (share: number, verbs: string) =>
    share === 1
      ? `no key${scope} can be ${verbs}`
      : `${Math.min(99, Math.max(1, Math.round(share * 100)))} % of the keys${scope} cannot be ${verbs}`
  if (unreadable === 0) return unwritable === 0 ? null : cannot(unwritable, 'written')
  if (unwritable === 0) return cannot(unreadable, 'read')
  if (unreadable === unwritable) return cannot(unreadable, 'read or written')
  return `${cannot(unreadable, 'read')}, and ${cannot(unwritable, 'written')}`
}

function describeCopies(copiesMissing: number, copies: readonly CopyCount[]): string {
  if (copiesMissing === 0) return 'all data can be read and written'
  const worst = maxBy(copies, ({ running }) => -running)
  const bound = copies.every(({ running }) => running === worst.running) ? '' : 'at least '
  const word = (number: number) => numberWords[number] ?? number
  return `every key still has ${bound}${word(worst.running)} of its ${word(worst.total)} copies`
}
