import { assert } from '../core/assert.ts'
import { ByteWriter, noBytes } from '../core/bytes.ts'
import { AnnealError, checkInput } from '../core/errors.ts'
import {
  batchBytesMax,
  chunkedBytesMax,
  leavesPerPartition,
  mebi,
  sliceRowsMax
} from '../core/limits.ts'
import { batches } from '../core/lists.ts'
import type { Clock, RandomSource, Timers } from '../core/ports.ts'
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
import { isLockedObject } from '../storage/versions/object-codec.ts'
import type {
  LeavesRead,
  LeavesSummed,
  SourceRequest,
  SourceResponse
} from './create/cluster-source.ts'
import { writeRow } from './format/block.ts'
import { compress } from './format/compression.ts'

/** The node's budget for background work, which leaves room for clients. */
interface BackgroundBudget {
  /** Resolves when this many bytes may be sent to the peer, or once `isWanted` returns false. */
  take(bytes: number, peer: string, isWanted?: () => boolean): Promise<void>
  readonly routine: {
    /** Records work that began at this monotonic time. */
    worked(sinceMs: number): void
    /** Pauses in proportion to the recorded work. */
    sleep(): Promise<void>
  }
}

/** What a replica must provide to serve a backup. */
export interface LeafSourceOptions {
  readonly selfId: string
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly store: Pick<Store, 'visitSlice' | 'withRows' | 'read' | 'wholeObject'>
  readonly trees: Pick<
    MerkleTrees,
    'partitions' | 'of' | 'keysIn' | 'rangeOf' | 'leafOf' | 'entryDigest'
  >
  readonly hints: Pick<HintStore, 'scanKeys'>
  readonly budget: BackgroundBudget
  /** Counts the locks of atomic writes that this process has stored, and names their buckets. */
  readonly lockedBuckets: { readonly count: number; since(count: number): string[] }
  readonly generations: Pick<Generations, 'isDropped'>
  /** Resolves when the tree of the partition is counted. Rejects if this node may not serve reads of it. */
  readonly checkReadable: (partition: number, asking: string | null) => Promise<void>
}

/** A response ends with the leaf that reaches this size. */
const responseBytes = mebi
/** The part of a message that is kept free of rows, so that the whole message stays within its limit. */
const messageMarginBytes = 8 * mebi
/** The most bytes of rows in one response. */
const leafBytesMax = chunkedBytesMax - messageMarginBytes
/** The three lengths in the encoding of a row. */
const lengthsBytesMax = 9
/** Starting a scan costs as much as skipping this many rows. */
const rowsSkippedMax = 16
/** A request that has waited this long for the budget is refused as overloaded, and its sender asks again. */
const budgetWaitMs = 2000
/** The position of a leaf that the request does not name. */
const notRequested = -1

/** The replica's side of a backup. It keeps no state between requests. */
export class LeafSource {
  readonly #options: LeafSourceOptions
  /** Tells the lock marks of this process from those of an earlier one. The first request draws it. */
  #processId: string | null = null

  constructor(options: LeafSourceOptions) {
    this.#options = options
  }

  /** Answers one request of this node's own backup. Errors: `not_ready`; `overloaded` while clients need the node; DecodeError. */
  answer(request: SourceRequest): Promise<SourceResponse> {
    if (request.kind === 'listHints') return this.listHints(request)
    if (request.kind === 'sumLeaves') return this.sumLeaves(request, null)
    return this.readLeaves(request, null)
  }

  /** Returns the sums of a partition's leaves. `asking` is the id of the peer that sent the request, or null for this node. */
  async sumLeaves(
    { partition, lockMark }: SourceRequest & { kind: 'sumLeaves' },
    asking: string | null
  ): Promise<LeavesSummed> {
    const { trees, lockedBuckets, checkReadable, random } = this.#options
    this.#processId ??= random.bytes(8).toHex()
    checkInput(partition < trees.partitions, `there is no partition ${partition}`)
    await checkReadable(partition, asking)
    const [processId, count] = lockMark.split(' ', 2)
    const knowsLocks = processId === this.#processId
    return {
      kind: 'leavesSummed',
      sums: trees.of(partition).leaves.toBytes(),
      lockMark: `${this.#processId} ${lockedBuckets.count}`,
      knowsLocks,
      lockedBuckets: knowsLocks ? lockedBuckets.since(Number(count)) : []
    }
  }

  /** Lists one page of the keys for which this node holds hints. On the wire, an empty `next` marks the last page. */
  async listHints({
    partition,
    target,
    from
  }: SourceRequest & { kind: 'listHints' }): Promise<SourceResponse & { kind: 'hintsListed' }> {
    const { hints, trees } = this.#options
    checkInput(partition < trees.partitions, `there is no partition ${partition}`)
    const { from: first, to } = partitionRange(partition, trees.partitions)
    const range = { from: Buffer.compare(from, first) > 0 ? Buffer.from(from) : first, to }
    const { keys, next } = await hints.scanKeys(target, range, sliceRowsMax)
    const rows = keys.map(({ row }) => row)
    // Long names could exceed a message.
    const [fitting = []] = batches(rows, batchBytesMax, ({ length }) => length)
    return { kind: 'hintsListed', keys: fitting, next: rows[fitting.length] ?? next ?? noBytes }
  }

  #waitForBudget(peer: string): Promise<void> {
    const { budget, timers } = this.#options
    return new Promise((resolve, reject) => {
      let isWanted = true
      const timer = timers.set(() => {
        isWanted = false
        reject(new AnnealError('overloaded', 'the backup yields to client requests'))
      }, budgetWaitMs)
      void budget
        .take(0, peer, () => isWanted)
        .then(() => {
          timers.clear(timer)
          resolve()
        })
    })
  }

  async readLeaves(
    { partition, leaves }: SourceRequest & { kind: 'readLeaves' },
    asking: string | null
  ): Promise<LeavesRead> {
    const { store, trees, generations, budget, clock, checkReadable, selfId } = this.#options
    checkInput(partition < trees.partitions, `there is no partition ${partition}`)
    const peer = asking ?? selfId
    await this.#waitForBudget(peer)
    await checkReadable(partition, asking)
    checkLeaves(leaves)
    const response = new ResponseBuilder({ store, trees, generations }, leaves)
    // One scan passes over unwanted leaves if they are likely to hold fewer rows than a new scan costs.
    // The added key avoids a division by zero for an empty partition.
    const gapMax = (rowsSkippedMax * leavesPerPartition) / (trees.keysIn(partition) + 1)
    for (const { first, end } of leafRangesOf(leaves, gapMax)) {
      const { from, to } = trees.rangeOf(partition, first, end)
      let next: Buffer | null = from
      while (next !== null && !response.isFull) next = await this.#addSlice(response, next, to)
    }
    // The next request waits until these bytes are paid for. This node's own backup pays when it stores them.
    if (asking !== null) void budget.take(response.bytes, peer)
    const sinceMs = clock.monotonic()
    return response.finish().finally(() => budget.routine.worked(sinceMs))
  }

  /** Adds one slice of a range of rows to the response. Returns where the next slice starts, or null at the end. */
  async #addSlice(response: ResponseBuilder, from: Buffer, to: Buffer): Promise<Buffer | null> {
    const { store, budget, clock } = this.#options
    // The scan counts too, although another thread runs it. It takes the clients' cores and disk, and so does the collection of its buffers.
    const sinceMs = clock.monotonic()
    const isWanted = (row: Buffer) => response.wants(row)
    const slice: Slice<ScannedRow> = await store.visitSlice({ from, to }, (row) => row, isWanted)
    for (const scanned of slice.rows) {
      if (lacksValues(scanned.row) && !response.isFull) await response.loadAndAdd(scanned.key)
      else response.add(scanned)
    }
    budget.routine.worked(sinceMs)
    await budget.routine.sleep()
    return slice.next
  }
}

/** Throws DecodeError unless the request names at least one leaf, in ascending order, and all of them exist. */
function checkLeaves(leaves: readonly number[]): void {
  const isAscending = leaves.every((leaf, i) => leaf > (leaves[i - 1] ?? -1))
  const last = leaves.at(-1)
  checkInput(
    isAscending && last !== undefined && last < leavesPerPartition,
    'the leaves must be ascending and exist'
  )
}

type ResponseBuilderOptions = Pick<LeafSourceOptions, 'store' | 'trees' | 'generations'>

/** Copies the bytes of scanned rows, and adds up their digests. Most objects are never decoded. */
class ResponseBuilder {
  readonly #options: ResponseBuilderOptions
  /** For each leaf of the partition, its position in the request. */
  readonly #positions = new Int16Array(leavesPerPartition).fill(notRequested)
  /** They are written at the end, because a buffer that grows leaves several times its size to the garbage collector. */
  readonly #rows: { readonly key: ObjectKey; readonly object: Uint8Array }[] = []
  #bytes = 0
  readonly #sums: LeafSums
  readonly #damaged = new Set<number>()
  readonly #locked = new Set<number>()
  /** The number of leaves in the response. */
  #count: number
  /** The position of the leaf of the last row. */
  #position = 0
  #isFull = false

  constructor(options: ResponseBuilderOptions, leaves: readonly number[]) {
    this.#options = options
    this.#sums = new LeafSums(leaves.length)
    this.#count = leaves.length
    for (const [position, leaf] of leaves.entries()) this.#positions[leaf] = position
  }

  /** Whether the response has reached its size. It then ignores further rows. */
  get isFull(): boolean {
    return this.#isFull
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Whether the row with this database key lies in a requested leaf. */
  wants(row: Buffer): boolean {
    return this.#positions[this.#options.trees.leafOf({ row }).leaf] !== notRequested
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
    const position = this.#positions[leaf]
    assert(position !== undefined, 'every key lies in a leaf of its partition')
    const before = this.#bytes
    const startsLeaf = position > this.#position
    if (!this.#isFull && startsLeaf && before >= responseBytes) {
      this.#isFull = true
      this.#count = position
    }
    if (this.#isFull) return
    this.#position = position
    const object = row === null ? null : unlessDamaged(() => store.wholeObject(key, row))
    if (row === null || object === null) {
      this.#damaged.add(leaf)
      return
    }
    if (before + object.length > leafBytesMax) {
      const message = `leaf ${leaf} of partition ${partition} is too large for a backup`
      throw new AnnealError('value_too_large', message)
    }
    if (isLockedObject(object)) this.#locked.add(leaf)
    this.#rows.push({ key, object })
    this.#bytes += key.bucket.length + key.key.length + object.length + lengthsBytesMax
    this.#sums.change(position, null, trees.entryDigest(key.row, row.objectHash))
  }

  async finish(): Promise<LeavesRead> {
    const writer = new ByteWriter(this.#bytes)
    for (const { key, object } of this.#rows) writeRow(writer, key, object)
    const frame = await compress(writer.finish())
    const sums = this.#sums.toBytes(0, this.#count)
    return {
      kind: 'leavesRead',
      frame,
      sums,
      damaged: [...this.#damaged],
      locked: [...this.#locked]
    }
  }
}
