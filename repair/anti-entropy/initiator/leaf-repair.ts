import { mark } from '../../../core/coverage-marks.ts'
import { leavesPerPartition } from '../../../core/limits.ts'
import { ascending } from '../../../core/order.ts'
import { hasDot } from '../../../storage/versions/version.ts'
import type { Dot } from '../../../storage/versions/version-vector.ts'
import { decodeDeltas, encodeDeltas } from '../column-codec.ts'
import { entryBytes } from '../leaf-content.ts'
import { checkMessage } from '../messages.ts'
import { decodeHeaders } from '../row-headers.ts'
import { batches } from '../session-worker.ts'
import { partitionOfLeaf } from '../tree-nodes.ts'
import { transferRows } from './row-transfer.ts'
import { inLanes, passMs, type SessionContext } from './session-context.ts'
import { type LeafDifference, planTransfers, type RowTransfer } from './transfer-plan.ts'

const rowsPerRequest = 1024
const leavesPerRequest = 256

/**
 * `first` compares truncated digests. `wide` compares whole digests in leaves that showed no difference. `last` revisits
 * young differences, and leaves them to the next session if they are still young.
 */
type Round = 'first' | 'wide' | 'last'

/** Compares the differing leaves of one pass and transfers the missing versions. */
export class LeafRepair {
  readonly #context: SessionContext
  readonly #matching: number[] = []
  readonly #young = new Set<number>()
  #youngMs = 0

  constructor(context: SessionContext) {
    this.#context = context
  }

  /** Resolves with the leaves of the partitions that it did not start within `passMs`. */
  async run(leaves: readonly number[]): Promise<number[]> {
    const { clock, counters, spec, worker } = this.#context
    const endMs = clock.monotonic() + passMs
    const started = new Set<number>()
    const deferred: number[] = []
    counters.leavesToCompare = leaves.length
    for (const [partition, { length }] of Map.groupBy(leaves, partitionOfLeaf)) {
      this.#context.progressOf(partition).expectLeaves(length)
    }
    await inLanes(this.#chunks(leaves), (chunk) => {
      const isStarted = (leaf: number) => started.has(partitionOfLeaf(leaf))
      if (spec.dryRun || clock.monotonic() < endMs) {
        for (const leaf of chunk) started.add(partitionOfLeaf(leaf))
      }
      deferred.push(...chunk.filter((leaf) => !isStarted(leaf)))
      return this.#repair(chunk.filter(isStarted), 'first')
    })
    await this.#revisit(this.#matching, 'wide')
    if (this.#young.size > 0) await worker.sleep(this.#youngMs)
    await this.#revisit([...this.#young], 'last')
    return deferred.filter((leaf) => this.#progressOf(leaf).phase === 'comparing')
  }

  #revisit(leaves: number[], round: Round): Promise<void> {
    this.#context.counters.leavesToCompare += leaves.length
    const chunks = this.#chunks(leaves.sort(ascending))
    return inLanes(chunks, (chunk) => this.#repair(chunk, round))
  }

  #chunks(leaves: readonly number[]): Generator<number[]> {
    return batches(leaves, rowsPerRequest, (leaf) =>
      Math.max(rowsPerRequest / leavesPerRequest, this.#progressOf(leaf).keys / leavesPerPartition)
    )
  }

  async #repair(chunk: readonly number[], round: Round): Promise<void> {
    const context = this.#context
    const { counters } = context
    const leaves = chunk.filter((leaf) => this.#progressOf(leaf).phase === 'comparing')
    if (leaves.length === 0) return
    leaves.sort(ascending)
    // The time is taken first, so that a write between the two listings counts as young.
    const nowMs = context.clock.now()
    const differences = await compareLeaves(context, leaves, round === 'wide')
    counters.leavesCompared += leaves.length
    counters.leavesToCompare = Math.max(0, counters.leavesToCompare - leaves.length)
    const transfers: RowTransfer[][] = []
    for (const difference of differences) {
      transfers.push(this.#plan(difference, round, nowMs))
      await context.worker.giveWay()
    }
    if (!context.spec.dryRun) await transferRows(context, transfers.flat())
    if (round === 'first') for (const leaf of leaves) this.#progressOf(leaf).countLeaf()
  }

  /** Returns the transfers that are due now, and records the leaf if it needs another round. */
  #plan(difference: LeafDifference, round: Round, nowMs: number): RowTransfer[] {
    const { replica, id: session, spec } = this.#context
    const { leaf, ours, theirs, collectable } = difference
    const progress = this.#progressOf(leaf)
    if (ours.length + theirs.length === 0) {
      if (round === 'first') this.#matching.push(leaf)
      return []
    }
    if (spec.catchesUp) return this.#planCatchUp(difference, nowMs)
    const { table, connectedSinceMs } = spec
    const transfers = planTransfers(difference, { replica, session, nowMs, connectedSinceMs })
    if (transfers.length === 0 && collectable.length === 0) {
      progress.obstacle = 'rows differ although neither replica lacks a version'
    }
    for (const { youngMs, dots } of transfers) {
      if (youngMs === 0) continue
      // A version above the report table may differ, because the proof does not cover it.
      const isReported = dots.some((dot) =>
        replica.facts.isReported(table, progress.partition, dot)
      )
      this.#young.add(leaf)
      this.#youngMs = Math.max(this.#youngMs, youngMs)
      if (round === 'last' && isReported) {
        mark('a recent difference prevents a proof')
        progress.obstacle = 'rows that differ are still being written'
      }
    }
    const due = transfers.filter(({ youngMs }) => youngMs === 0)
    progress.countDifferences(due.length)
    return due
  }

  /**
   * Fetches every version that this node lacks, however young. Ships only versions that the peer may have deleted, so
   * that its peer check judges them before this node adopts its watermark.
   */
  #planCatchUp(difference: LeafDifference, nowMs: number): RowTransfer[] {
    const { replica, facts, id: session, spec } = this.#context
    const progress = this.#progressOf(difference.leaf)
    const { partition } = progress
    const rules = { replica, session, nowMs, connectedSinceMs: Infinity }
    const lowBound = spec.lowBounds?.get(partition) ?? 0
    const belowLowBound = difference.ours.flatMap(({ versions }) =>
      versions.filter(({ acceptance }) => acceptance && acceptance.ballot < lowBound)
    )
    const mayBeDeleted = (dot: Dot) =>
      facts.mayHaveDeleted(partition, dot) || hasDot(belowLowBound, dot)
    const due = planTransfers(difference, rules).flatMap((transfer) => {
      const isSuspect = transfer.ship?.dots.some(mayBeDeleted)
      // The reported writes are a fixed set, so the passes that confirm them come to an end.
      if (
        isSuspect ||
        transfer.fetch.some((dot) => replica.facts.isReported(spec.table, partition, dot))
      ) {
        progress.hasOnlyNewWrites = false
      }
      if (isSuspect) return transfer
      return transfer.fetch.length > 0 ? { ...transfer, ship: null } : []
    })
    progress.countDifferences(due.length)
    return due
  }

  #progressOf(leaf: number) {
    return this.#context.progressOf(partitionOfLeaf(leaf))
  }
}

async function compareLeaves(
  context: SessionContext,
  leaves: readonly number[],
  wide: boolean
): Promise<LeafDifference[]> {
  const { facts, worker, clock } = context
  const listings = await worker.list(leaves)
  const sinceOpeningMs = () => Math.ceil(clock.monotonic() - context.openedAtMs)
  const contentsAfter = (elapsedMs: number) =>
    listings.map((each) => facts.contentOf(each, elapsedMs))
  const elapsedMs = sinceOpeningMs()
  const contents = contentsAfter(elapsedMs)
  const entries = contents.flatMap(({ rows }) => rows)
  const value = {
    leafDeltas: encodeDeltas(leaves),
    rowCounts: contents.map(({ rows }) => rows.length),
    entryDigests: Buffer.concat(
      entries.map((row) => row.entryDigest.subarray(0, entryBytes(wide)))
    ),
    wide,
    elapsedMs
  }
  const response = await context.request({ case: 'compare', value }, leaves.map(partitionOfLeaf))
  if (response === null) return []
  const headers = decodeHeaders(response.value)
  const positions = decodeDeltas(response.value.unmatchedDeltas)
  const unmatched = new Set(positions.map((i) => entries[i]?.key))
  checkMessage(!unmatched.has(undefined), 'an unmatched entry does not exist')
  // The peer may have collected further versions while the request was on its way.
  const contentsNow = contentsAfter(sinceOpeningMs())
  return leaves.map((leaf, i) => {
    const [content, theirs] = [contentsNow[i], headers[i]]
    checkMessage(content !== undefined && theirs !== undefined, 'the response omits a leaf')
    const ours = content.rows.filter(({ key }) => unmatched.has(key))
    return { leaf, ours, theirs, collectable: content.collectable }
  })
}
