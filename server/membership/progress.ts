import { distinct, except, sum, sumOf } from '../../core/lists.ts'
import { allPartitions, type Ring, targetOf } from '../../ring/ring.ts'
import { isDecidingQuorum } from '../../ring/table-quorums.ts'
import { partitionRange } from '../../storage/rows/keys.ts'
import { isLargeValue, valueBytesOf } from '../../storage/versions/object-codec.ts'
import { processCount } from '../config/processes.ts'
import type { Progress } from '../peers/codec/frames.ts'
import { spread } from '../peers/spread-records.ts'
import { type MembershipParts, missingSiblings } from './membership-parts.ts'

/** The progress of the nodes that answered, by id. */
export type ProgressAnswers = ReadonlyMap<string, Progress>

const timeoutMs = 3000
const sampledPartitions = 8
const sampledRows = 32
/** The joint rings in which their node has fetched the gossiped table. */
const fetchedIn = new WeakSet<Ring>()

/** Describes how far this node is in the present ring epoch. Resolves once those facts are on disk. */
export async function ownProgress(parts: MembershipParts, wantsSizes: boolean): Promise<Progress> {
  const { selfId, cluster, membershipCatchUps, handover, trees, disk, entropy } = parts
  const { ring } = cluster
  const { phase } = ring
  const { rows: rowsMoved, bytes: bytesMoved } = membershipCatchUps.moved
  const rows = allPartitions(ring).map((partition) => Math.max(0, trees.keysIn(partition)))
  // Until this node has fetched the table, the change waits for it in all its partitions.
  const lacksTable = phase === 'joint' && !fetchedIn.has(ring)
  if (lacksTable) void fetchTable(parts)
  const tableHoldups = lacksTable
    ? allPartitions(ring).filter((one) => ring.holds(one, selfId))
    : []
  const waiting = distinct([
    ...membershipCatchUps.waiting,
    ...parts.ballotCatchUps.holdups,
    ...tableHoldups
  ])
  const work =
    phase === 'handover'
      ? {
          waiting: handover.leftovers,
          reason: handoverProblem(parts),
          rowsPerSecond: handover.deletionRate.perSecond
        }
      : {
          waiting,
          reason: membershipCatchUps.problem || ballotProblem(parts),
          rowsPerSecond: sumOf(entropy.accounts(), (one) =>
            one.node === selfId ? one.convergingPerSecond : 0
          )
        }
  const facts = {
    ...work,
    unsound: parts.ballotCatchUps.unsound,
    lacksRecords: !cluster.standing.isWhole,
    hasHandedOver: hasHandedOver(parts),
    ...(disk.space && { freeBytes: disk.space.freeBytes }),
    reservedBytes: disk.minFreeBytes ?? 0,
    isFull: disk.full !== null,
    processes: processCount(parts.config),
    autoJoin: joinsByItself(parts),
    metadataDigest: cluster.digest
  }
  const rowBytes = wantsSizes ? await sampleRowBytes(parts, rows) : 0
  // A node that forgot the epoch in a crash would confirm writes by the old layout again.
  if (phase !== 'settled') await disk.unlessFull(parts.store.sync())
  return { kind: 'progress', ...facts, rowsMoved, bytesMoved, rows, rowBytes }
}

/**
 * Fetches the gossiped table in a joint ring. Otherwise the new members could miss a generation, or a fence, that only
 * the old members have stored.
 */
async function fetchTable(parts: MembershipParts): Promise<void> {
  const { ring } = parts.cluster
  const { isEnough } = await spread(parts, [], { until: isDecidingQuorum, timeoutMs })
  if (isEnough) fetchedIn.add(ring)
}

/**
 * Whether this node asks to be joined. A further process of a host that is a member always does. It waits for its
 * siblings, so that they join in one change.
 */
function joinsByItself(parts: MembershipParts): boolean {
  const { config, cluster } = parts
  const isOwnHost = ({ host }: { readonly host: string }) => host === cluster.self?.host
  const isAdded = processCount(config) > 1 && targetOf(cluster.ring).members.some(isOwnHost)
  return (config.cluster.autoJoin || isAdded) && missingSiblings(parts) === 0
}

/** Whether this node holds nothing that the replicas lack. A member's hints are covered by the reports instead. */
export function hasHandedOver(parts: MembershipParts): boolean {
  const { selfId, cluster, handover, hints, remoteHints } = parts
  const hasWrites = hints.targets.length > 0 || remoteHints.hasWritesInFlight
  return handover.isFinished && (cluster.ring.memberIds.includes(selfId) || !hasWrites)
}

/** Says that this node has its rows and waits only for the catch-ups of consistent keys; empty otherwise. */
function ballotProblem({ membershipCatchUps, ballotCatchUps }: MembershipParts): string {
  const isHeldUp = membershipCatchUps.waiting.length === 0 && ballotCatchUps.holdups.length > 0
  if (!isHeldUp || ballotCatchUps.report === null) return ''
  return 'it must catch up on consistent keys with a majority of intact replicas (see `anneal status` if this lasts)'
}

/** Why the handover of this node does not advance; empty if it does. */
function handoverProblem({ selfId, cluster, handover, hints, peers }: MembershipParts): string {
  const { memberIds } = cluster.ring
  const awaited = memberIds.includes(selfId) ? [] : except(hints.targets, selfId)
  const problem =
    handover.problem || (awaited.length > 0 ? `it has hints for ${awaited.join(', ')}` : '')
  const full = memberIds.filter((id) => peers.fullDisk(id) !== null)
  if (problem === '' || full.length === 0) return problem
  return `${problem}; the disk is nearly full on ${full.join(', ')}`
}

async function sampleRowBytes(
  { store }: MembershipParts,
  rows: readonly number[]
): Promise<number> {
  const sampled = [...rows.keys()].filter((i) => rows[i] !== 0).slice(0, sampledPartitions)
  const sizes: number[] = []
  for (const partition of sampled) {
    const slice = await store.scan(partitionRange(partition, rows.length), sampledRows)
    for (const { key, row } of slice.rows) {
      const large = row?.versions.filter(isLargeValue) ?? []
      sizes.push(key.row.length + (row?.objectBytes.length ?? 0) + valueBytesOf(large))
    }
  }
  return sum(sizes) / (sizes.length || 1)
}

/**
 * Asks the nodes for their progress. A node of another ring epoch gives no answer, and neither does a node that cannot
 * sync its disk.
 */
export async function askProgress(
  parts: MembershipParts,
  ids: readonly string[],
  wantsSizes = false
): Promise<ProgressAnswers> {
  const { selfId, peers } = parts
  const ask = (id: string) =>
    id === selfId
      ? ownProgress(parts, wantsSizes).catch(() => null)
      : peers.ask(id, 'small', { kind: 'askProgress', wantsSizes }, timeoutMs)
  const answers = await Promise.all(ids.map(async (id) => [id, await ask(id)] as const))
  return new Map(
    answers.flatMap(([id, answer]) => (answer?.kind === 'progress' ? [[id, answer]] : []))
  )
}

/** Returns the number of rows in a partition, as counted by the replica that has the most. */
export function rowsIn(answers: ProgressAnswers, partition: number): number {
  return Math.max(0, ...answers.values().map(({ rows }) => rows[partition] ?? 0))
}

/** Adds up what the nodes have received for the newest layout. */
export function totalMoved(answers: ProgressAnswers): { rowsMoved: number; bytesMoved: number } {
  const add = (field: 'rowsMoved' | 'bytesMoved') => {
    const total = sumOf([...answers.values()], (progress) => progress[field])
    return Number.isSafeInteger(total) && total > 0 ? Math.min(total, 2 ** 52) : 0
  }
  return { rowsMoved: add('rowsMoved'), bytesMoved: add('bytesMoved') }
}
