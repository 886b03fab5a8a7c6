import { distinct, idsOf } from '../../../core/lists.ts'
import { maxBy } from '../../../core/order.ts'
import { capitalized, inWords } from '../../../core/wording.ts'
import { isMetBy, isVotingMajority, type ReplicaFilter } from '../../../ring/quorum.ts'
import { allPartitions } from '../../../ring/ring.ts'
import { Fallbacks } from '../../quorum/sloppy-quorum.ts'
import type { ClusterView } from '../cluster-view.ts'
import type { Liveness } from './liveness.ts'

/** Which keys clients can read and write with the default quorums. */
export interface Availability {
  /** The fraction of the keys that cannot be read. All partitions have about the same number of keys. */
  readonly unreadable: number
  /** The fraction of the keys that cannot be written. */
  readonly unwritable: number
  /** The most replicas of one partition that are down. */
  readonly copiesMissing: number
  /** Whether a default quorum needs a slow member. */
  readonly waits: boolean
  /** A summary, without its final full stop. */
  readonly text: string
  /** The part of the summary that says what clients meet. */
  readonly effect: string
  /** What to do if keys are unavailable. */
  readonly advice: string
}

/** The replicas of one partition. */
interface CopyCount {
  readonly running: number
  readonly total: number
}

/** The partitions that miss their default quorums. */
interface Misses {
  readonly reads: readonly number[]
  readonly writes: readonly number[]
}

/**
 * Decides, by the rules of the coordinators, which partitions still reach their default quorums. If links are cut, it takes the
 * member whose clients fare worst.
 */
export function assessAvailability(view: ClusterView, liveness: Liveness): Availability {
  const { ring } = view
  const { isUp, answered, down, full, hung, slow, silent } = liveness
  const canWrite = (id: string) => isUp(id) && !full.includes(id) && !hung.includes(id)
  const isMet = quorumCheck(view, liveness)
  const missesOf = missesThrough(view, liveness, canWrite)
  const everywhere = missesOf(null)
  const countOf = ({ reads, writes }: Misses) => reads.length + writes.length
  const worseOff = liveness.partlyCutOff
    .map((id) => ({ id, ...missesOf(id) }))
    .filter((misses) => countOf(misses) > countOf(everywhere))
  const all = [everywhere, ...worseOff]
  const unreadable = Math.max(...all.map(({ reads }) => reads.length)) / ring.partitions
  const unwritable = Math.max(...all.map(({ writes }) => writes.length)) / ring.partitions
  const copies = allPartitions(ring).map((partition): CopyCount => {
    const replicas = ring.replicas(partition)
    return { running: replicas.filter(isUp).length, total: replicas.length }
  })
  const copiesMissing = Math.max(0, ...copies.map(({ running, total }) => total - running))
  const obstacles = {
    down,
    hung: unwritable > 0 ? hung : [],
    full: unwritable > 0 ? full : [],
    fullOfHints: idsOf(liveness.members).filter(
      (id) => unwritable > 0 && down.some((target) => liveness.hasFullHints(id, target))
    ),
    lagging: idsOf(answered.filter(({ facts }) => unreadable > 0 && facts.behind.length > 0)),
    cutOff: idsOf(worseOff)
  }
  const causes = causesOf(view, liveness, obstacles)
  const sparesConsistentKeys =
    unreadable + unwritable > 0 && servesConsistentKeys(view, liveness, canWrite)
  const isFast = (id: string) => canWrite(id) && !slow.has(id) && !silent.includes(id)
  // Consistent keys have no fallbacks. So a member that misses one replica may need a slow one that the others can pass by.
  const waitsThrough = (from: string | null) =>
    allPartitions(ring).some((one) => {
      const isMetByReplicas = (isAble: ReplicaFilter) =>
        isMet('w', one, from, (id) => ring.replicas(one).includes(id) && isAble(id))
      return isMetByReplicas(canWrite) && !isMetByReplicas((id) => id === from || isFast(id))
    })
  const waits =
    (slow.size + silent.length > 0 &&
      allPartitions(ring).some((one) => !isMet('w', one, null, isFast))) ||
    (slow.size > 0 && [null, ...liveness.partlyCutOff].some(waitsThrough))
  const effect =
    describeLoss(unreadable, unwritable, sparesConsistentKeys) ??
    (waits
      ? 'requests have to wait for slow members, and may time out'
      : describeCopies(copiesMissing, copies))
  const where = worseOff.length > 0 ? ` through ${liveness.names(obstacles.cutOff)}` : ''
  const text =
    causes.length === 0 ? effect : `${causes.join(', and ')}. ${capitalized(effect)}${where}`
  // A member of another group may be down too, but its return would help no key.
  const needed = new Set(
    [...everywhere.reads, ...everywhere.writes].flatMap((one) => ring.replicas(one))
  )
  const advice = adviceFor(liveness, { ...obstacles, down: down.filter((id) => needed.has(id)) })
  return { unreadable, unwritable, copiesMissing, waits, text, effect, advice }
}

/** Returns a function that finds the partitions whose requests fail through a member. Null stands for one with intact links. */
function missesThrough(view: ClusterView, liveness: Liveness, canWrite: ReplicaFilter) {
  const { ring } = view
  const { hung, slow } = liveness
  const isBehind = liveness.listedIn(({ behind }) => behind)
  const isMet = quorumCheck(view, liveness)
  const failsReads = (partition: number, from: string | null) => {
    const canRead = (id: string) =>
      liveness.reaches(from, id) &&
      !isBehind(id, partition) &&
      !(hung.includes(id) && slow.get(id)?.symptom === 'read')
    // Fallbacks have only the latest writes, so a read needs a replica too.
    return !ring.replicas(partition).some(canRead) || !isMet('r', partition, from, canRead)
  }
  const failsWrites = (partition: number, from: string | null) =>
    ring.replicas(partition).length === 0 || !isMet('w', partition, from, canWrite)
  /** The replicas to which a member that is none may forward a request. They may reach replicas that the member cannot. */
  const coordinatorsFor = (partition: number, from: string | null) => {
    const replicas = ring.replicas(partition)
    if (from === null || replicas.includes(from)) return []
    const isNear = (id: string) => ring.regionOf(id) === ring.regionOf(from)
    return replicas.filter((id) => liveness.reaches(from, id) && isNear(id) && !slow.has(id))
  }
  return (from: string | null): Misses => {
    const failing = (fails: typeof failsReads) =>
      allPartitions(ring).filter((partition) => {
        if (!fails(partition, from)) return false
        const coordinators = coordinatorsFor(partition, from)
        return coordinators.length === 0 || coordinators.some((id) => fails(partition, id))
      })
    return { reads: failing(failsReads), writes: failing(failsWrites) }
  }
}

/** The members that keep requests from their quorums, by cause. */
type Obstacles = Record<
  'down' | 'hung' | 'full' | 'fullOfHints' | 'lagging' | 'cutOff',
  readonly string[]
>

function causesOf(
  { shortage }: ClusterView,
  liveness: Liveness,
  { down, hung, full, fullOfHints, lagging, cutOff }: Obstacles
): string[] {
  return [
    down.length > 0 && liveness.sayDown(down),
    hung.length > 0 && liveness.sayHung(hung),
    full.length > 0 && liveness.namesThat(full, 'has a full disk', 'have full disks'),
    fullOfHints.length > 0 &&
      `${liveness.namesThat(fullOfHints, 'has', 'have')} no room for more hints`,
    lagging.length > 0 && liveness.namesThat(lagging, 'is catching up', 'are catching up'),
    cutOff.length > 0 && `${liveness.names(cutOff)} cannot reach enough replicas`,
    shortage !== null && `there are too few ${liveness.hosts.isShared ? 'hosts' : 'members'}`
  ].filter((cause) => cause !== false)
}

function adviceFor(
  liveness: Liveness,
  { down, hung, full, fullOfHints, lagging, cutOff }: Obstacles
): string {
  const steps = [
    down.length > 0 && `bring back ${liveness.names(down)}`,
    hung.length > 0 && `repair the disk of ${liveness.names(hung)}`,
    full.length > 0 && `delete keys, or free or add disk space on ${liveness.names(full)}`,
    fullOfHints.length > 0 &&
      `raise \`hints.maxBytesPerTarget\` on ${liveness.names(fullOfHints)} if the outage lasts`,
    lagging.length > 0 && `let repair finish on ${liveness.names(lagging)}`,
    cutOff.length > 0 &&
      `repair the network of ${liveness.names(cutOff)}, or send the clients to other members`
  ].filter(Boolean)
  const advice = steps.join('; ') || 'see `anneal node status`'
  const meanwhile = 'Until then, requests with the quorum `available` may succeed'
  return down.length === 0 ? advice : `${advice}. ${meanwhile}`
}

/**
 * Returns a function that tells whether the member `from` can reach a partition's quorum. Null stands for a member with intact
 * links in each region that has a running node.
 */
function quorumCheck({ ring, quorumOf, hasFallbacks }: ClusterView, liveness: Liveness) {
  const regions = distinct(ring.memberIds.filter(liveness.isUp).map(ring.regionOf))
  return (
    operation: 'r' | 'w',
    partition: number,
    from: string | null,
    isAble: ReplicaFilter
  ): boolean => {
    const serves = (id: string) => liveness.reaches(from, id) && isAble(id)
    const replicas = ring.replicas(partition)
    const counted = new Set(replicas.filter(serves))
    const down = hasFallbacks ? replicas.filter((id) => !liveness.reaches(from, id)) : []
    const spares = down.length === 0 ? [] : ring.preferenceList(partition).slice(replicas.length)
    const fallbacks = new Fallbacks(spares.filter(serves), replicas, ring)
    // A coordinator asks one fallback for each replica, and the next ones for those that were refused.
    for (let open = down; open.length > 0;) {
      open = open.filter((replica) => {
        const fallback = fallbacks.take(replica)
        if (fallback === null) return false
        if (operation === 'w' && liveness.hasFullHints(fallback, replica)) return true
        counted.add(replica)
        return false
      })
    }
    return (from === null ? regions : [ring.regionOf(from)]).every((region) =>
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
  return `every key still has ${bound}${inWords(worst.running)} of its ${inWords(worst.total)} copies`
}
