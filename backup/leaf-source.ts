import { ByteWriter, noBytes } from '../core/bytes.ts'
import { AnnealError, checkInput, DecodeError } from '../core/errors.ts'
import { leavesPerPartition, mebi, messageBytesMax, sliceRowsMax } from '../core/limits.ts'
import type { Clock, Timers } from '../core/ports.ts'
import type { Budget } from '../repair/pacing/budget.ts'
import type { HintStore } from '../storage/hints/hint-store.ts'
import { leafRangesOf } from '../storage/merkle/leaf-ranges.ts'
import { LeafSums } from '../storage/merkle/leaf-sums.ts'
import type { MerkleTrees } from '../storage/merkle/merkle-trees.ts'
import { unlessDamaged } from '../storage/rows/damage.ts'
import type { ObjectKey } from '../storage/rows/keys.ts'
import { partitionRange } from '../storage/rows/keys.ts'
import { lacksValues } from '../storage/rows/row-codec.ts'
import { wholeRow } from '../storage/rows/row-loader.ts'
import type { ScannedRow } from '../storage/rows/row-reader.ts'
import type { Slice } from '../storage/rows/staged-rows.ts'
import type { Store } from '../storage/rows/store.ts'
import type { Generations } from '../storage/rows/stored-bucket.ts'
import type { LeavesRead, SourceRequest, SourceResponse } from './create/cluster-source.ts'
import { writeRow } from './format/block.ts'
import { compress } from './format/compression.ts'

export interface LeafSourceOptions {
  readonly selfId: string
  readonly clock: Clock
  readonly timers: Timers
  readonly store: Store
  readonly trees: MerkleTrees
  readonly hints: HintStore
  readonly budget: Budget
  readonly generations: Generations
  /** Resolves when the tree of the partition is counted. Rejects if this node may not serve reads of it. */
  readonly checkReadable: (partition: number, asking: string | null) => Promise<void>
}

/** A response ends with the leaf that reaches this size. */
const responseBytes = mebi
const leafBytesMax = messageBytesMax - 8 * responseBytes
/** Starting a scan costs as much as skipping this many rows. */
const rowsSkippedMax = 16
const budgetWaitMs = 2000

/** The replica's side of a backup. It keeps no state between requests. */
export class LeafSource {
  readonly #options: LeafSourceOptions

  constructor(options: LeafSourceOptions) {
    this.#options = options
  }

  /** `asking` is null for this node. Errors: `not_ready`; `overloaded` while clients need the node; DecodeError. */
  async answer(request: SourceRequest, asking: string | null): Promise<SourceResponse> {
    const { trees, checkReadable, selfId } = this.#options
    const { partition } = request
    if (partition >= trees.partitions) throw new DecodeError(`there is no partition ${partition}`)
    if (request.kind === 'listHints') return this.#listHints(request)
    if (request.kind === 'readLeaves') await this.#waitForBudget(asking ?? selfId)
    await checkReadable(partition, asking)
    if (request.kind === 'sumLeaves') {
      return { kind: 'leavesSummed', sums: trees.of(partition).leaves.toBytes() }
    }
    return this.#readLeaves(partition, request.leaves, asking ?? selfId)
  }

  async #listHints({ partition, target, from }: SourceRequest & { kind: 'listHints' }) {
    const { hints, trees } = this.#options
    const { from: first, to } = partitionRange(partition, trees.partitions)
    const range = { from: Buffer.compare(from, first) > 0 ? Buffer.from(from) : first, to }
    const { keys, next } = await hints.scanKeys(target, range, sliceRowsMax)
    return { kind: 'hintsListed', keys: keys.map(({ row }) => row), next: next ?? noBytes } as const
  }

  #waitForBudget(peer: string): Promise<void> {
    const { budget, timers } = this.#options
    return new Promise((resolve, reject) => {
      let isWanted = true
      const timer = timers.set(() => {
        isWanted = false
        reject(new AnnealError('overloaded', 'the backup yields to client requests'))
      }, budgetWaitMs)
      void budget.take(0, peer, () => isWanted).then(() => resolve(timers.clear(timer)))
    })
  }

  async #readLeaves(
    partition: number,
    leaves: readonly number[],
    peer: string
  ): Promise<LeavesRead> {
    const { store, trees, budget, clock } = this.#options
    const isAscending = leaves.every((leaf, i) => leaf > (leaves[i - 1] ?? -1))
    checkInput(
      isAscending && (leaves.at(-1) ?? leavesPerPartition) < leavesPerPartition,
      'the leaves must be ascending and exist'
    )
    const response = new ResponseBuilder(this.#options, leaves)
    const gapMax = (rowsSkippedMax * leavesPerPartition) / (trees.keysIn(partition) + 1)
    for (const { first, end } of leafRangesOf(leaves, gapMax)) {
      const { from, to } = trees.rangeOf(partition, first, end)
      for (let next: Buffer | null = from; next !== null && !response.isFull; ) {
        let sinceMs = 0
        const isWanted = (row: Buffer) => {
          sinceMs ||= clock.monotonic()
          return response.wants(row)
        }
        const range = { from: next, to }
        const slice: Slice<ScannedRow> = await store.visitSlice(range, (found) => found, isWanted)
        for (const scanned of slice.rows) {
          if (lacksValues(scanned.row) && !response.isFull) await response.loadAndAdd(scanned.key)
          else response.add(scanned)
        }
        next = slice.next
        if (sinceMs > 0) budget.worked(sinceMs)
        await budget.sleep()
      }
    }
    // The next request waits until these bytes are paid for.
    void budget.take(response.writer.length, peer)
    return response.finish()
  }
}

/** Copies the bytes of scanned rows, and adds up their digests. Most objects are never decoded. */
class ResponseBuilder {
  readonly #options: LeafSourceOptions
  readonly #positions = new Int16Array(leavesPerPartition).fill(-1)
  readonly writer = new ByteWriter()
  readonly #sums: LeafSums
  readonly #damaged = new Set<number>()
  /** The number of leaves in the response. */
  #count: number
  /** The position of the leaf of the last row. */
  #position = 0
  isFull = false

  constructor(options: LeafSourceOptions, leaves: readonly number[]) {
    this.#options = options
    this.#sums = new LeafSums(leaves.length)
    this.#count = leaves.length
    for (const [position, leaf] of leaves.entries()) this.#positions[leaf] = position
  }

  wants(row: Buffer): boolean {
    return this.#positions[this.#options.trees.leafOf({ row }).leaf] !== -1
  }

  /** Adds a row with large values. It is read again, because a write may delete the values that the scan saw. */
  async loadAndAdd(key: ObjectKey): Promise<void> {
    const { store } = this.#options
    await store.withRows(key, wholeRow, () => {
      const found = unlessDamaged(() => ({ row: store.read(key) }))
      const isDamaged = found === null
      if (isDamaged) this.add({ key, row: null })
      // A row that was deleted since the scan is left out.
      else if (found.row !== null) this.add({ key, row: found.row })
    })
  }

  /** Adds a row. If `row` is null, the row is damaged, and its leaf is marked instead. */
  add({ key, row }: ScannedRow): void {
    const { store, trees, generations } = this.#options
    if (generations.isDropped(key.bucket)) return
    const { partition, leaf } = trees.leafOf(key)
    const position = this.#positions[leaf] ?? 0
    const before = this.writer.length
    if (!this.isFull && position > this.#position && before >= responseBytes) {
      this.isFull = true
      this.#count = position
    }
    if (this.isFull) return
    this.#position = position
    const object = row && unlessDamaged(() => store.wholeObject(key, row))
    if (row === null || object === null) {
      this.#damaged.add(leaf)
      return
    }
    if (before + object.length > leafBytesMax) {
      const message = `leaf ${leaf} of partition ${partition} is too large for a backup`
      throw new AnnealError('value_too_large', message)
    }
    writeRow(this.writer, key, object)
    this.#sums.change(position, null, trees.entryDigest(key.row, row.objectHash))
  }

  async finish(): Promise<LeavesRead> {
    const frame = await compress(this.writer.finish())
    const sums = this.#sums.toBytes(0, this.#count)
    return { kind: 'leavesRead', frame, sums, damaged: [...this.#damaged] }
  }
}
