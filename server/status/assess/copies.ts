import { sumOf } from '../../../core/lists.ts'
import type { ClusterView } from '../cluster-view.ts'
import type { CopyState } from '../schemas.ts'
import type { AnsweredMember, Liveness } from './liveness.ts'

/** One partition on one node. */
interface AssessedCopy {
  readonly node: string
  readonly state: CopyState
  /** When the copy was last found equal to another replica, or 0 if never. */
  readonly verifiedMs: number
}

export interface PartitionState {
  readonly copies: readonly AssessedCopy[]
  /** The most keys that one copy has. */
  readonly keys: number
  /** The same, without tombstones. */
  readonly liveKeys: number
  /**
   * The time since which every running replica has been verified equal to the others. It is 0 if that has never
   * happened, and infinite if fewer than two replicas run.
   */
  readonly verifiedMs: number
}

/** What node `a` knows about itself and `b` in one partition. */
interface ReplicaPair {
  readonly a: string
  readonly b: string
  readonly equalMs: number
  readonly differsMs: number
  /** The state that a running session reports, or null if none runs. */
  now: 'differs' | 'repairing' | 'copied' | null
  /** The node to which that session ships most rows, if there is one. */
  receiver?: string
  /** How many more keys `b` has than `a`, in all partitions in which that session has found differences. */
  surplus?: number
}

/** Combines the ledgers and the running sessions of all members into the state of each copy. */
export function assessCopies({ ring }: ClusterView, liveness: Liveness): PartitionState[] {
  const pairs = Array.from({ length: ring.partitions }, (): ReplicaPair[] => [])
  for (const member of liveness.answered) addPairs(pairs, member, liveness)
  const isBehind = liveness.listedIn(({ behind }) => behind)
  const isUnfilled = liveness.listedIn(({ unfilled }) => unfilled)
  return pairs.map((all, partition) => {
    const holders = [...ring.replicas(partition), ...ring.pending(partition)]
    const known = all
      .filter(({ b }) => holders.includes(b))
      .map((p) => withoutForgotten(p, all, liveness))
    const suspects = suspectsOf(known, partition, liveness)
    const copies = holders.map((node): AssessedCopy => {
      const own = known.filter(({ a, b }) => a === node || b === node)
      const verifiedMs = Math.max(0, ...own.map(({ equalMs }) => equalMs))
      const isCopied = own.some(({ now }) => now === 'copied')
      let state =
        suspects.get(node) ??
        afterRestart(liveness, ring.replicas(partition), partition, { node, verifiedMs }) ??
        (verifiedMs === 0 ? 'unverified' : 'verified')
      if (holders.length === 1) state = 'verified'
      if (isBehind(node, partition)) state = isCopied ? 'copied' : 'repairing'
      if (isUnfilled(node, partition)) state = isCopied ? 'copied' : 'filling'
      return { node, verifiedMs, state: liveness.isUp(node) ? state : 'down' }
    })
    const [first = '', ...others] = ring.replicas(partition).filter(liveness.isUp)
    const keys = Math.max(0, ...holders.map((id) => keysIn(liveness, id, partition)))
    const live = holders.map((id) => liveness.member(id)?.answer?.keys.live[partition] ?? 0)
    return {
      copies,
      keys,
      liveKeys: Math.max(0, ...live),
      verifiedMs: Math.min(...others.map((id) => linkedMs(known, first, id)))
    }
  })
}

function addPairs(
  pairs: readonly ReplicaPair[][],
  { id: a, ledger, repairs }: AnsweredMember,
  liveness: Liveness
): void {
  for (const { peer: b, partitions, equalMs, differsMs } of ledger.peers) {
    for (const [i, partition] of partitions.entries()) {
      const times = { equalMs: equalMs[i] ?? 0, differsMs: differsMs[i] ?? 0 }
      pairs[partition]?.push({ a, b, ...times, now: null })
    }
  }
  for (const { kind, sessions } of repairs) {
    for (const { peer: b, differing, copied, receiver } of sessions) {
      const surplus = sumOf(
        [...differing, ...copied],
        (id) => keysIn(liveness, b, id) - keysIn(liveness, a, id)
      )
      const mark = (partition: number, now: ReplicaPair['now']) => {
        const pair = pairs[partition]?.find((each) => each.a === a && each.b === b)
        if (pair !== undefined) Object.assign(pair, { now, receiver, surplus })
        else pairs[partition]?.push({ a, b, equalMs: 0, differsMs: 0, now, receiver, surplus })
      }
      for (const id of differing) mark(id, kind === 'dry run' ? 'differs' : 'repairing')
      for (const id of copied) mark(id, 'copied')
    }
  }
}

function keysIn(liveness: Liveness, node: string, partition: number): number {
  return liveness.member(node)?.answer?.keys.counts[partition] ?? 0
}

/**
 * Marks a restarted replica that has fewer keys than another. It has missed writes, even if no session has shown that
 * yet. Returns null for any other replica.
 */
function afterRestart(
  liveness: Liveness,
  replicas: readonly string[],
  partition: number,
  { node, verifiedMs }: Omit<AssessedCopy, 'state'>
): CopyState | null {
  const own = liveness.member(node)?.answer
  const keys = own?.keys.counts[partition]
  if (!own || keys === undefined || verifiedMs >= own.facts.startedMs || !replicas.includes(node))
    return null
  const answers = replicas.flatMap((id) => liveness.member(id)?.answer ?? [])
  if (answers.every((answer) => (answer.keys.counts[partition] ?? 0) <= keys)) return null
  const isIdle = answers.every(
    ({ facts, repairs }) =>
      facts.repairState === 'paused' && repairs.every(({ kind }) => kind === 'dry run')
  )
  return isIdle ? 'differs' : 'repairing'
}

/** Drops the verification of a pair if `b` forgot it at its last start, because `b` may have another disk now. */
function withoutForgotten(
  pair: ReplicaPair,
  all: readonly ReplicaPair[],
  liveness: Liveness
): ReplicaPair {
  const isForgotten = all.some(({ a, b, equalMs }) => a === pair.b && b === pair.a && equalMs === 0)
  const startedMs = liveness.member(pair.b)?.answer?.facts.startedMs ?? 0
  return isForgotten && pair.equalMs < startedMs ? { ...pair, equalMs: 0 } : pair
}

/**
 * Returns the latest time since which two replicas are linked by a chain of equal pairs. A chain is enough, because not
 * every pair is compared.
 */
function linkedMs(pairs: readonly ReplicaPair[], from: string, to: string): number {
  const best = new Map([[from, Infinity]])
  const extend = (near: string, far: string, equalMs: number): boolean => {
    const ms = Math.min(best.get(near) ?? 0, equalMs)
    if (ms <= (best.get(far) ?? 0)) return false
    best.set(far, ms)
    return true
  }
  let hasImproved = true
  while (hasImproved) {
    hasImproved = pairs.some(({ a, b, equalMs }) => extend(a, b, equalMs) || extend(b, a, equalMs))
  }
  return best.get(to) ?? 0
}

/**
 * Finds the copies that probably lack rows. Of two copies that differ, the suspect is the one that receives the rows,
 * has fewer keys, or differs from more replicas.
 */
function suspectsOf(pairs: readonly ReplicaPair[], partition: number, liveness: Liveness) {
  const suspects = new Map<string, CopyState>()
  const disputes = pairs.filter(
    ({ a, b, now, differsMs }) =>
      liveness.isUp(b) && (now !== null || (differsMs > 0 && linkedMs(pairs, a, b) <= differsMs))
  )
  const keysOn = (id: string) => keysIn(liveness, id, partition)
  const count = (id: string) => disputes.filter(({ a, b }) => a === id || b === id).length
  const isRunning = disputes.some(({ now }) => now === 'repairing' || now === 'copied')
  // Running sessions come last, because their information is the most recent.
  const ordered = [...disputes.filter(({ now }) => !now), ...disputes.filter(({ now }) => now)]
  for (const { a, b, now, differsMs, receiver, surplus = 0 } of ordered) {
    const isRepairing = liveness.member(a)?.answer?.repairs.some(({ kind }) => kind !== 'dry run')
    // A repair that has made `a` equal to a third replica compares this pair next.
    if (now === null && isRepairing && pairs.some((p) => p.a === a && p.equalMs > differsMs)) {
      suspects.set(a, 'copied')
      continue
    }
    const state = now ?? (isRunning || isRepairing ? 'repairing' : 'differs')
    if (receiver === a || receiver === b) {
      suspects.set(receiver, state)
      continue
    }
    // The first criterion that tells the two apart decides. A positive value points to `a`.
    const lead = keysOn(b) - keysOn(a) || count(a) - count(b) || surplus
    if (lead >= 0) suspects.set(a, state)
    if (lead <= 0) suspects.set(b, state)
  }
  return suspects
}
