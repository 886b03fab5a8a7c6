import { sumOf } from '../../../core/lists.ts'
import type { MissedWrites } from '../../../repair/schedule/ledger.ts'
import type { ClusterView } from '../cluster-view.ts'
import type { CopyState } from '../schemas.ts'
import type { AnsweredMember, Liveness } from './liveness.ts'

/** The time of a comparison that has not happened, as the ledgers report it. It is earlier than all real times. */
export const neverMs = 0

/** One partition on one node. */
interface AssessedCopy {
  readonly node: string
  readonly state: CopyState
  /** When the copy was last found equal to another replica, or `neverMs`. */
  readonly verifiedMs: number
  /** The least number of rows that the copy lacks by writes which other replicas could not send to it, and have no hint of. */
  readonly missedRows: number
  /** Those of the missed writes that have created a row. */
  readonly missedNewRows: number
}

/** The state of all copies of one partition. */
export interface PartitionState {
  readonly copies: readonly AssessedCopy[]
  /** The most keys that one copy has. */
  readonly keys: number
  /** The most keys that one copy has, without tombstones; null if all holders that have answered are still counting. */
  readonly liveKeys: number | null
  /**
   * The time since which every running replica has been verified equal to the others. It is `neverMs` if that has
   * not happened, and infinite if fewer than two replicas run.
   */
  readonly verifiedMs: number
}

/** What node `a` knows about itself and `b` in one partition. */
interface ReplicaPair {
  readonly a: string
  readonly b: string
  /** When the two were last found equal, and when they were last found to differ. */
  readonly equalMs: number
  readonly differsMs: number
  /** Null unless `b` has missed writes of `a` without a hint. */
  readonly missed: MissedWrites | null
  /** Null unless a running session has found a difference between them. */
  session: SessionFinding | null
}

/** What a running session says about one partition. */
interface SessionFinding {
  readonly state: 'differs' | 'repairing' | 'copied'
  /** The node to which the session ships most rows. It names neither node if there is no clear direction. */
  readonly receiver: string
  /** How many more keys `b` has than `a`, in all partitions in which the session has found differences. */
  readonly surplus: number
}

/** Combines the ledgers and the running sessions of all members into the state of each copy. */
export function assessCopies({ ring }: ClusterView, liveness: Liveness): PartitionState[] {
  const pairs = Array.from({ length: ring.partitions }, (): ReplicaPair[] => [])
  for (const member of liveness.answered) addPairs(pairs, member, liveness)
  const isBehind = liveness.listedIn(({ behind }) => behind)
  const isUnfilled = liveness.listedIn(({ unfilled }) => unfilled)
  return pairs.map((all, partition) => {
    const replicas = ring.replicas(partition)
    const holders = [...replicas, ...ring.pending(partition)]
    const known = all
      .filter(({ b }) => holders.includes(b))
      .map((pair) => withoutForgotten(pair, all, liveness))
    const suspects = suspectsOf(known, partition, liveness)
    const stateOf = (
      { node, verifiedMs, missedRows }: Omit<AssessedCopy, 'state'>,
      own: readonly ReplicaPair[]
    ): CopyState => {
      const isCopied = own.some(({ session }) => session?.state === 'copied')
      if (!liveness.isUp(node)) return 'down'
      if (isUnfilled(node, partition)) return isCopied ? 'copied' : 'filling'
      if (isBehind(node, partition)) return isCopied ? 'copied' : 'repairing'
      if (holders.length === 1) return 'verified'
      const suspicion = suspects.get(node)
      if (suspicion !== undefined) return suspicion
      if (missedRows > 0 || hasFewerKeysSinceStart(liveness, replicas, partition, node, verifiedMs))
        return isRepairIdle(liveness, replicas) ? 'differs' : 'repairing'
      return verifiedMs === neverMs ? 'unverified' : 'verified'
    }
    const copies = holders.map((node): AssessedCopy => {
      const own = known.filter(({ a, b }) => a === node || b === node)
      const verifiedMs = Math.max(neverMs, ...own.map(({ equalMs }) => equalMs))
      const copy = { node, verifiedMs, ...missedRowsOf(node, own, known) }
      return { ...copy, state: stateOf(copy, own) }
    })
    const answers = holders.flatMap((id) => liveness.member(id)?.answer ?? [])
    const live = answers.flatMap(({ keys }) => keys.live[partition] ?? [])
    return {
      copies,
      keys: Math.max(0, ...holders.map((id) => keysIn(liveness, id, partition))),
      liveKeys: live.length === 0 && answers.length > 0 ? null : Math.max(0, ...live),
      verifiedMs: allLinkedMs(known, replicas.filter(liveness.isUp))
    }
  })
}

/** Adds what one member knows, from its ledger and its running sessions, to the pairs of each partition. */
function addPairs(
  pairs: readonly ReplicaPair[][],
  { id: a, ledger, repairs }: AnsweredMember,
  liveness: Liveness
): void {
  for (const { peer: b, partitions, equalMs, differsMs, missed } of ledger.peers) {
    const missedIn = new Map(missed.map((writes) => [writes.partition, writes]))
    for (const [i, partition] of partitions.entries()) {
      const times = { equalMs: equalMs[i] ?? neverMs, differsMs: differsMs[i] ?? neverMs }
      pairs[partition]?.push({
        a,
        b,
        ...times,
        missed: missedIn.get(partition) ?? null,
        session: null
      })
    }
  }
  for (const { kind, sessions } of repairs) {
    for (const { peer: b, differing, copied, receiver } of sessions) {
      const surplus = sumOf(
        [...differing, ...copied],
        (partition) => keysIn(liveness, b, partition) - keysIn(liveness, a, partition)
      )
      const mark = (partition: number, state: SessionFinding['state']): void => {
        const session = { state, receiver, surplus }
        const pair = pairs[partition]?.find((each) => each.a === a && each.b === b)
        if (pair !== undefined) pair.session = session
        else
          pairs[partition]?.push({
            a,
            b,
            equalMs: neverMs,
            differsMs: neverMs,
            missed: null,
            session
          })
      }
      for (const partition of differing)
        mark(partition, kind === 'dry run' ? 'differs' : 'repairing')
      for (const partition of copied) mark(partition, 'copied')
    }
  }
}

function keysIn(liveness: Liveness, node: string, partition: number): number {
  return liveness.member(node)?.answer?.keys.counts[partition] ?? 0
}

/** Whether a replica has restarted and has fewer keys than another. It has then missed writes, even if no session has shown that yet. */
function hasFewerKeysSinceStart(
  liveness: Liveness,
  replicas: readonly string[],
  partition: number,
  node: string,
  verifiedMs: number
): boolean {
  const own = liveness.member(node)?.answer
  const keys = own?.keys.counts[partition]
  if (!own || keys === undefined || !replicas.includes(node)) return false
  const isVerifiedSinceStart = verifiedMs >= own.facts.startedMs
  return !isVerifiedSinceStart && replicas.some((id) => keysIn(liveness, id, partition) > keys)
}

/** Whether none of the replicas that have answered repairs, or will do so by itself. */
function isRepairIdle(liveness: Liveness, replicas: readonly string[]): boolean {
  return replicas
    .flatMap((id) => liveness.member(id)?.answer ?? [])
    .every(
      ({ facts, repairs }) =>
        facts.repairState === 'paused' && repairs.every(({ kind }) => kind === 'dry run')
    )
}

/**
 * Counts the rows that a node lacks by the writes that it has missed without a hint. Their coordinator remembers them until its own
 * next session, so they no longer count once the node has been equal with a third replica that did not miss them.
 */
function missedRowsOf(node: string, own: readonly ReplicaPair[], all: readonly ReplicaPair[]) {
  const open = own.flatMap(({ a: coordinator, b, missed }) => {
    if (b !== node || missed === null) return []
    const hasWrites = (id: string) =>
      id !== coordinator &&
      !all.some((pair) => pair.a === coordinator && pair.b === id && pair.missed !== null)
    const hasArrived = own.some(
      ({ a, b, equalMs }) => equalMs > missed.atMs && hasWrites(a === node ? b : a)
    )
    return hasArrived ? [] : missed
  })
  const missedNewRows = sumOf(open, ({ newRows }) => newRows)
  return { missedNewRows, missedRows: Math.max(Math.min(1, open.length), missedNewRows) }
}

/**
 * Returns the pair without its verification if `b` has restarted since and no longer remembers that verification. Node `b` may
 * have another disk now.
 */
function withoutForgotten(
  pair: ReplicaPair,
  all: readonly ReplicaPair[],
  liveness: Liveness
): ReplicaPair {
  const isForgotten = all.some(
    ({ a, b, equalMs }) => a === pair.b && b === pair.a && equalMs === neverMs
  )
  const startedMs = liveness.member(pair.b)?.answer?.facts.startedMs ?? neverMs
  return isForgotten && pair.equalMs < startedMs ? { ...pair, equalMs: neverMs } : pair
}

/**
 * Returns the latest time since which two replicas are linked by a chain of equal pairs. A chain is enough, because not
 * every pair is compared.
 */
function linkedMs(pairs: readonly ReplicaPair[], from: string, to: string): number {
  // For each replica, the oldest verification in the best chain that leads to it.
  const best = new Map([[from, Infinity]])
  /** Extends the best chain to `near` by a pair. Returns whether that has given `far` a better chain. */
  const extend = (near: string, far: string, equalMs: number): boolean => {
    const ms = Math.min(best.get(near) ?? neverMs, equalMs)
    if (ms <= (best.get(far) ?? neverMs)) return false
    best.set(far, ms)
    return true
  }
  let hasImproved = true
  while (hasImproved) {
    hasImproved = pairs.some(({ a, b, equalMs }) => extend(a, b, equalMs) || extend(b, a, equalMs))
  }
  return best.get(to) ?? neverMs
}

/** Returns the time since which all these replicas are linked. It is infinite for fewer than two. */
function allLinkedMs(pairs: readonly ReplicaPair[], replicas: readonly string[]): number {
  const [first, ...others] = replicas
  if (first === undefined) return Infinity
  return Math.min(...others.map((id) => linkedMs(pairs, first, id)))
}

/** Finds the copies that probably lack rows, and returns the state of each by its node. */
function suspectsOf(
  pairs: readonly ReplicaPair[],
  partition: number,
  liveness: Liveness
): Map<string, CopyState> {
  const suspects = new Map<string, CopyState>()
  const stillDiffers = ({ a, b, differsMs }: ReplicaPair) =>
    differsMs !== neverMs && linkedMs(pairs, a, b) <= differsMs
  const disputes = pairs.filter(
    (pair) => liveness.isUp(pair.b) && (pair.session !== null || stillDiffers(pair))
  )
  const recorded = disputes.filter(({ session }) => session === null)
  const running = disputes.filter(({ session }) => session !== null)
  const isShipping = running.some(({ session }) => session?.state !== 'differs')
  // Running sessions come last, because their information is the most recent.
  for (const pair of [...recorded, ...running]) {
    const { a, session, differsMs } = pair
    const isRepairing = liveness.member(a)?.answer?.repairs.some(({ kind }) => kind !== 'dry run')
    const isEqualToThird = pairs.some((other) => other.a === a && other.equalMs > differsMs)
    const absentee = absenteeOf(pair, pairs, liveness)
    // A repair that has made `a` equal to a third replica compares this pair next.
    if (session === null && isRepairing && isEqualToThird && absentee !== pair.b) {
      suspects.set(a, 'copied')
      continue
    }
    const state = session?.state ?? (isShipping || isRepairing ? 'repairing' : 'differs')
    const lacking =
      absentee === null ? lackingSides(pair, disputes, partition, liveness) : [absentee]
    for (const node of lacking) suspects.set(node, state)
  }
  return suspects
}

/**
 * Returns the one node of a differing pair that has evidently been away: it has missed writes without a hint, or has missed the
 * latest rounds of comparisons. That is better evidence than the first rows of a session, which may be writes in transit.
 */
function absenteeOf(
  { a, b }: ReplicaPair,
  pairs: readonly ReplicaPair[],
  liveness: Liveness
): string | null {
  const hasMissed = (id: string) => pairs.some((pair) => pair.b === id && pair.missed !== null)
  const verifiedMs = (id: string) =>
    Math.max(
      neverMs,
      ...pairs.flatMap((pair) => (pair.a === id || pair.b === id ? pair.equalMs : []))
    )
  const roundsMs = 2 * (liveness.member(a)?.answer?.facts.repairIntervalMs ?? Infinity)
  const gapMs = verifiedMs(b) - verifiedMs(a)
  if (Math.abs(gapMs) > roundsMs) return gapMs > 0 ? a : b
  if (hasMissed(a) === hasMissed(b)) return null
  return hasMissed(a) ? a : b
}

/**
 * Returns the node of a differing pair that probably lacks rows: the one that receives the rows, has fewer keys, or differs
 * from more replicas. Returns both if nothing tells them apart.
 */
function lackingSides(
  { a, b, session }: ReplicaPair,
  disputes: readonly ReplicaPair[],
  partition: number,
  liveness: Liveness
): string[] {
  if (session?.receiver === a || session?.receiver === b) return [session.receiver]
  const disputesOf = (id: string) =>
    disputes.filter((pair) => pair.a === id || pair.b === id).length
  // A positive value points to `a`, and a negative one to `b`. The first that is not 0 decides.
  const criteria = [
    keysIn(liveness, b, partition) - keysIn(liveness, a, partition),
    disputesOf(a) - disputesOf(b),
    session?.surplus ?? 0
  ]
  const deciding = criteria.find((difference) => difference !== 0)
  if (deciding === undefined) return [a, b]
  return deciding > 0 ? [a] : [b]
}
