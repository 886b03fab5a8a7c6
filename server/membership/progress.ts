import { distinct, except, sum, sumOf } from '../../core/lists.ts'
import { deadlinesOf, tooLate, withTimeLimit } from '../../core/waiting.ts'
import { allPartitions, type Ring, targetOf } from '../../ring/ring.ts'
import { isDecidingQuorum } from '../../ring/table-quorums.ts'
import { partitionRange } from '../../storage/rows/keys.ts'
import { isLargeValue, valueBytesOf } from '../../storage/versions/object-codec.ts'
import { processCount } from '../config/processes.ts'
import type { Progress } from '../peers/requests.ts'
import { spread } from '../peers/spread-records.ts'
import { type MembershipParts, missingSiblings } from './membership-parts.ts'

/** The progress of the nodes that answered, by id. */
export type ProgressAnswers = ReadonlyMap<string, Progress>

/** What the nodes have received for the newest layout. */
export interface MovedTotals {
  readonly rowsMoved: number
  readonly bytesMoved: number
}

interface ProgressRequest {
  /** Whether the answer should include the mean size of a row. The node reads some rows to find it. */
  readonly wantsSizes: boolean
}

type ProgressOptions = Pick<
  MembershipParts,
  | 'selfId'
  | 'config'
  | 'cluster'
  | 'peers'
  | 'health'
  | 'timers'
  | 'store'
  | 'trees'
  | 'disk'
  | 'hints'
  | 'remoteHints'
  | 'membershipCatchUps'
  | 'ballotCatchUps'
  | 'handover'
  | 'entropy'
>

/** What this node has left to do in the present phase. */
interface PhaseWork {
  readonly waiting: number[]
  /** Why the work is stalled, or null if it advances. */
  readonly problem: string | null
  readonly rowsPerSecond: number
}

const timeoutMs = 3000
const sampledPartitions = 8
const sampledRows = 32
/** The limit of a total. A layout stores the totals, and must stay valid whatever the peers have reported. */
const totalMax = 2 ** 52

/** Reports how far this node is in a membership change, and asks the other nodes for their reports. */
export class ProgressReports {
  readonly #options: ProgressOptions
  /** The joint rings in which this node has fetched the gossiped table. */
  readonly #fetchedIn = new WeakSet<Ring>()

  constructor(options: ProgressOptions) {
    this.#options = options
  }

  /**
   * Asks the nodes for their progress. A node of another ring epoch gives no answer, and neither does a node that cannot
   * sync its disk in time, even if it is this node.
   */
  async ask(
    ids: readonly string[],
    { wantsSizes }: ProgressRequest = { wantsSizes: false }
  ): Promise<ProgressAnswers> {
    const { selfId, peers, timers } = this.#options
    const askSelf = async () => {
      const reading = this.own({ wantsSizes }).catch(() => null)
      const answer = await withTimeLimit(deadlinesOf(timers), timeoutMs, reading)
      return answer === tooLate ? null : answer
    }
    const ask = (id: string) =>
      id === selfId
        ? askSelf()
        : peers.ask(id, 'small', { kind: 'askProgress', wantsSizes }, timeoutMs)
    const answers = await Promise.all(ids.map(async (id) => [id, await ask(id)] as const))
    return new Map(
      answers.flatMap(([id, answer]) => (answer?.kind === 'progress' ? [[id, answer]] : []))
    )
  }

  /** Describes how far this node is in the present ring epoch. Resolves once those facts are on disk. */
  async own({ wantsSizes }: ProgressRequest): Promise<Progress> {
    const { config, cluster, membershipCatchUps, ballotCatchUps, store, trees, disk } =
      this.#options
    const { selfId, health } = this.#options
    const { ring } = cluster
    const { rows: rowsMoved, bytes: bytesMoved } = membershipCatchUps.moved
    const rows = allPartitions(ring).map((partition) => Math.max(0, trees.keysIn(partition)))
    if (this.#lacksTable) void this.#fetchTable()
    const work = ring.phase === 'handover' ? this.#handoverWork() : this.#catchUpWork()
    // These facts are read before the first `await`, so that they all belong to one ring epoch.
    const facts = {
      waiting: work.waiting,
      // On the wire, an empty reason means none.
      reason: work.problem ?? '',
      rowsPerSecond: work.rowsPerSecond,
      unsound: ballotCatchUps.unsound,
      lacksRecords: !cluster.standing.isWhole,
      hasHandedOver: this.hasHandedOver,
      ...(disk.space && { freeBytes: disk.space.freeBytes }),
      reservedBytes: disk.minFreeBytes ?? 0,
      isFull: disk.full !== null,
      processes: processCount(config),
      expectedNodes: config.cluster.expectedNodes,
      autoJoin: this.#joinsByItself,
      metadataDigest: cluster.digest
    }
    const rowBytes = wantsSizes ? await this.#sampleRowBytes(rows) : 0
    // A node that forgot the epoch in a crash would confirm writes by the old layout again.
    // A disk that has just begun to hang must not answer either, or the plan would count on it.
    if (ring.phase !== 'settled' || health.slownessOf(selfId)?.symptom === 'sync')
      await disk.unlessFull(store.written())
    return { kind: 'progress', ...facts, rowsMoved, bytesMoved, rows, rowBytes }
  }

  /** Whether this node holds nothing that the replicas lack. A member's hints are covered by the reports instead. */
  get hasHandedOver(): boolean {
    const { selfId, cluster, handover, hints, remoteHints } = this.#options
    const hasWrites = hints.targets.length > 0 || remoteHints.hasWritesInFlight
    return handover.isFinished && (cluster.ring.memberIds.includes(selfId) || !hasWrites)
  }

  get #lacksTable(): boolean {
    const { ring } = this.#options.cluster
    return ring.phase === 'joint' && !this.#fetchedIn.has(ring)
  }

  /**
   * Fetches the gossiped table in a joint ring. Otherwise the new members could miss a generation, or a fence, that only
   * the old members have stored.
   */
  async #fetchTable(): Promise<void> {
    const { cluster, peers, timers } = this.#options
    const { ring } = cluster
    const { isEnough } = await spread({ cluster, peers, timers }, [], {
      until: isDecidingQuorum,
      timeoutMs
    })
    if (isEnough) this.#fetchedIn.add(ring)
  }

  #catchUpWork(): PhaseWork {
    const { selfId, cluster, membershipCatchUps, ballotCatchUps, entropy } = this.#options
    const { ring } = cluster
    // Until this node has fetched the table, the change waits for it in all its partitions.
    const withoutTable = this.#lacksTable
      ? allPartitions(ring).filter((one) => ring.holds(one, selfId))
      : []
    const waiting = distinct([
      ...membershipCatchUps.waiting,
      ...ballotCatchUps.holdups,
      ...withoutTable
    ])
    const problem = membershipCatchUps.problem ?? this.#ballotProblem()
    const accounts = entropy.accounts().filter(({ node }) => node === selfId)
    return { waiting, problem, rowsPerSecond: sumOf(accounts, (one) => one.convergingPerSecond) }
  }

  /** Says that this node has its rows, and waits only for the catch-ups of consistent keys. Null if that is not so. */
  #ballotProblem(): string | null {
    const { membershipCatchUps, ballotCatchUps } = this.#options
    const isHeldUp = membershipCatchUps.waiting.length === 0 && ballotCatchUps.holdups.length > 0
    if (!isHeldUp || ballotCatchUps.report === null) return null
    return 'it must catch up on consistent keys with a majority of intact replicas (see `anneal status` if this persists)'
  }

  #handoverWork(): PhaseWork {
    const { leftovers, deletionRate } = this.#options.handover
    return {
      waiting: leftovers,
      problem: this.#handoverProblem(),
      rowsPerSecond: deletionRate.perSecond
    }
  }

  #handoverProblem(): string | null {
    const { selfId, cluster, handover, hints, peers } = this.#options
    const { memberIds } = cluster.ring
    const awaited = memberIds.includes(selfId) ? [] : except(hints.targets, selfId)
    if (handover.problem === null && awaited.length === 0) return null
    const problem = handover.problem ?? `it has hints for ${awaited.join(', ')}`
    const full = memberIds.filter((id) => peers.fullDisk(id) !== null)
    return full.length === 0 ? problem : `${problem}; the disk is nearly full on ${full.join(', ')}`
  }

  /**
   * Whether this node asks to be joined. A further process of a host that is a member always does. It waits for its
   * siblings, so that they join in one change.
   */
  get #joinsByItself(): boolean {
    const { selfId, config, cluster, peers } = this.#options
    const isOwnHost = ({ host }: { readonly host: string }) => host === cluster.self?.host
    const isAdded = processCount(config) > 1 && targetOf(cluster.ring).members.some(isOwnHost)
    if (!config.cluster.autoJoin && !isAdded) return false
    return missingSiblings({ selfId, config, cluster, peers }) === 0
  }

  /** Returns the mean size of a few rows in bytes, or 0 if there are none. `rows` has the number of rows by partition. */
  async #sampleRowBytes(rows: readonly number[]): Promise<number> {
    const sampled = [...rows.keys()].filter((i) => rows[i] !== 0).slice(0, sampledPartitions)
    const sizes: number[] = []
    for (const partition of sampled) {
      const slice = await this.#options.store.scan(
        partitionRange(partition, rows.length),
        sampledRows
      )
      for (const { key, row } of slice.rows) {
        const large = row?.versions.filter(isLargeValue) ?? []
        sizes.push(key.row.length + (row?.objectBytes.length ?? 0) + valueBytesOf(large))
      }
    }
    return sizes.length === 0 ? 0 : sum(sizes) / sizes.length
  }
}

/** Returns the number of rows in a partition, as counted by the replica that has the most. */
export function rowsIn(answers: ProgressAnswers, partition: number): number {
  return Math.max(0, ...answers.values().map(({ rows }) => rows[partition] ?? 0))
}

/** Adds up what the nodes have received for the newest layout. */
export function totalMoved(answers: ProgressAnswers): MovedTotals {
  const totalOf = (field: 'rowsMoved' | 'bytesMoved') => {
    const total = sumOf([...answers.values()], (progress) => progress[field])
    return Number.isSafeInteger(total) && total > 0 ? Math.min(total, totalMax) : 0
  }
  return { rowsMoved: totalOf('rowsMoved'), bytesMoved: totalOf('bytesMoved') }
}
