import { assert } from '../../core/assert.ts'
import { equalBytes } from '../../core/bytes.ts'
import { mark } from '../../core/coverage-marks.ts'
import { checkInput } from '../../core/errors.ts'
import { kibi, leavesPerPartition, mebi, sliceRowsMax } from '../../core/limits.ts'
import { batches } from '../../core/lists.ts'
import type { Clock } from '../../core/ports.ts'
import { RecentRate } from '../../core/recent-rate.ts'
import { amountThat } from '../../core/wording.ts'
import { handoverQuorum, isMetBy } from '../../ring/quorum.ts'
import type { Ring } from '../../ring/ring.ts'
import { allPartitions } from '../../ring/ring.ts'
import type { HintStore } from '../../storage/hints/hint-store.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { TreeKeeper } from '../../storage/merkle/tree-keeper.ts'
import { unlessDamaged } from '../../storage/rows/damage.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { lacksValues, type Row } from '../../storage/rows/row-codec.ts'
import { rowUncached, wholeRowUncached } from '../../storage/rows/row-loader.ts'
import type { ScannedRow } from '../../storage/rows/row-reader.ts'
import type { Store } from '../../storage/rows/store.ts'
import { type Generations, modeOf } from '../../storage/rows/stored-bucket.ts'
import { decodeDots, encodeDots } from '../../storage/versions/dots-codec.ts'
import { isKnown, lwwRankOf } from '../../storage/versions/merge.ts'
import type { Governor } from '../pacing/governor.ts'

export interface HandoverOptions {
  readonly selfId: string
  readonly store: Store
  readonly trees: MerkleTrees
  readonly keeper: Pick<TreeKeeper, 'ready' | 'isReady' | 'verify'>
  readonly hints: Pick<HintStore, 'rowsOf' | 'change' | 'countFor' | 'isReady'>
  readonly governor: Pick<Governor, 'budget' | 'pace'>
  readonly generations: Generations
  readonly clock: Clock
  readonly pollMs: number
  readonly ring: () => Ring
  /** False while this node may not know the cluster's ring. */
  readonly isRingKnown: () => boolean
  readonly isWithinReach: (id: string) => boolean
  /** Asks a replica in which leaves it has the same rows as this node. Resolves with null if it does not answer. */
  readonly compare: (
    peer: string,
    partition: number,
    digests: Uint8Array
  ) => Promise<readonly boolean[] | null>
  /** Asks a replica which of the rows it holds or supersedes. Resolves with null if it does not answer. */
  readonly compareRows: (
    peer: string,
    rows: readonly LeftoverRow[]
  ) => Promise<readonly boolean[] | null>
}

/** Names the versions of a row. `rank` is their greatest `lwwRankOf`. */
interface LeftoverRow {
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  readonly dots: Uint8Array
  readonly rank: number
}

/** A partition whose leaves were compared with the replicas in the present ring epoch. */
interface Compared {
  /** By leaf: whether a majority of the replicas has the same rows. */
  readonly isSafe: readonly boolean[]
  /** The replicas that have not answered a comparison of rows. Each further slice would wait for them again. */
  readonly silent: Set<string>
  /** The row key at which the deletion continues. Null before the first slice. */
  from: Buffer | null
}

/**
 * What becomes of a leftover row. It is deleted outright if a majority of the replicas holds or supersedes it,
 * or if its bucket was dropped. Otherwise a hint takes its place.
 */
type RowFate = 'delete' | 'turnIntoHint'

/** The level of the leaves in a Merkle tree. The root is at level 0. */
const leafLevel = 3
const leafDigestBytes = 8
/** The time after which the task returns, so that a stopping node need not wait for it. */
const runMsMax = 500
/**
 * Comparisons must fail for this long to be reported. The nodes learn of a new ring one after the other, so in most changes
 * some replicas refuse the first comparison.
 */
const silentMsMin = 3000
/** The number of partitions that are compared at once. */
const comparedAtOnce = 16
/** The most bytes of keys and dots in one comparison of rows. */
const comparedBytesMax = 128 * kibi
/** The number of rows that are loaded at once if they have large values. */
const largeRowsAtOnce = 8
/** The handover waits while this many of its hints are undelivered. */
const hintsMax = 16_384
/** The handover waits for the store before a slice if more bytes than this wait for the disk. */
const pendingBytesMax = mebi

/**
 * Empties the partitions of which this node is not a replica, wherever their rows came from. A row may be the last copy
 * of a write, so it is deleted only if a majority of the replicas has the same leaf, or holds or supersedes each
 * version of the row. Any other row becomes a hint for this node, which hint delivery then sends to the replicas.
 */
export class Handover {
  readonly #options: HandoverOptions
  #ring: Ring | null = null
  readonly #compared = new Map<number, Compared>()
  /** The monotonic time since which a comparison has failed in every run, in the present ring. Null if none has. */
  #silentSinceMs: number | null = null
  /** Why the handover is stalled, or null if it makes progress. */
  problem: string | null = null
  /** The rows deleted since the node started. */
  rowsDeleted = 0
  readonly deletionRate: RecentRate

  constructor(options: HandoverOptions) {
    this.#options = options
    this.deletionRate = new RecentRate(options.clock)
  }

  /** The partitions of other replicas in which this node may have rows. */
  get leftovers(): number[] {
    const { selfId, store, trees, keeper } = this.#options
    const ring = this.#options.ring()
    // A tree does not count damaged rows.
    const mayHaveRows = (partition: number) =>
      trees.keysIn(partition) !== 0 ||
      !keeper.isReady(partition) ||
      store.hasDamage(trees.rangeOf(partition, 0, leavesPerPartition))
    return allPartitions(ring).filter(
      (partition) => !ring.holds(partition, selfId) && mayHaveRows(partition)
    )
  }

  /** Whether every leftover row has reached the replicas. That includes the rows that became hints, which no report covers. */
  get isFinished(): boolean {
    const { selfId, hints } = this.#options
    return hints.isReady && hints.countFor(selfId) === 0 && this.leftovers.length === 0
  }

  /** Runs one step of the background task, and resolves with the delay before the next. */
  readonly run = async (): Promise<number> => {
    const { selfId, hints, clock, pollMs, isRingKnown, governor } = this.#options
    const ring = this.#options.ring()
    if (ring !== this.#ring) {
      this.#compared.clear()
      this.#silentSinceMs = null
    }
    this.#ring = ring
    const { leftovers } = this
    const onTheirWay = leftovers.length === 0 || !this.#hasRoom ? hints.countFor(selfId) : 0
    this.problem =
      onTheirWay > 0
        ? `${amountThat(onTheirWay, 'row', 'is on its', 'are on their')} way to the replicas`
        : null
    if (leftovers.length === 0 || !isRingKnown()) return pollMs
    const endMs = clock.monotonic() + runMsMax
    const mayGoOn = () => ring === this.#options.ring() && clock.monotonic() < endMs
    // All comparisons come first, even while repair is paused. Every write to the replicas makes one more leaf differ, and
    // the rows of such a leaf must be compared one by one.
    const uncompared = leftovers.filter((one) => !this.#compared.has(one))
    let silent: readonly string[] | null = null
    for (const partitions of batches(uncompared, comparedAtOnce)) {
      if (mayGoOn()) {
        const results = await Promise.all(partitions.map((one) => this.#compare(ring, one)))
        silent ??= results.find((ids) => ids !== null) ?? null
      } else if (silent === null && this.problem === null) return 0
    }
    this.#noteSilence(silent)
    if (governor.pace.state === 'paused') {
      this.problem = 'repair is paused'
      return pollMs
    }
    for (const [partition, compared] of this.#compared) {
      while (this.#compared.has(partition) && this.#hasRoom) {
        await this.#emptySlice(ring, partition, compared)
        if (!mayGoOn()) return 0
      }
    }
    return pollMs
  }

  /** Whether more rows may become hints. */
  get #hasRoom(): boolean {
    return this.#options.hints.countFor(this.#options.selfId) < hintsMax
  }

  /** Reports the replicas that a comparison has missed, if that has lasted. Null means that all comparisons have succeeded. */
  #noteSilence(silent: readonly string[] | null): void {
    if (silent === null) {
      this.#silentSinceMs = null
      return
    }
    const nowMs = this.#options.clock.monotonic()
    this.#silentSinceMs ??= nowMs
    if (nowMs - this.#silentSinceMs >= silentMsMin)
      this.problem = `it cannot hand its rows to ${silent.join(', ')}`
  }

  /**
   * Asks the replicas which leaves they have. If a majority answers, it records the result and resolves with null. Otherwise
   * it resolves with the replicas that have not answered.
   */
  async #compare(ring: Ring, partition: number): Promise<readonly string[] | null> {
    const { keeper, trees, compare } = this.#options
    await keeper.ready(partition)
    const digests = leafDigests(trees, partition)
    const replicas = ring.replicas(partition)
    const ask = async (id: string) => [id, await compare(id, partition, digests)] as const
    const answers = new Map(await Promise.all(replicas.map(ask)))
    const quorum = handoverQuorum(ring, partition)
    const hasAnswered = (id: string) => (answers.get(id) ?? null) !== null
    if (replicas.length === 0 || !isMetBy(quorum, hasAnswered))
      return replicas.filter((id) => !hasAnswered(id))
    const isSafe = Array.from({ length: leavesPerPartition }, (_, leaf) =>
      isMetBy(quorum, (id) => answers.get(id)?.[leaf] === true)
    )
    this.#compared.set(partition, { isSafe, silent: new Set(), from: null })
    return null
  }

  /** Removes the next slice of a partition's rows. After the last one, it removes the damaged rows too. */
  async #emptySlice(ring: Ring, partition: number, compared: Compared): Promise<void> {
    const { selfId, store, trees, keeper, clock, governor, generations } = this.#options
    assert(!ring.holds(partition, selfId), 'a node empties only partitions that it does not hold')
    // The metadata that makes this node a former replica must be durable before any deletion is.
    if (compared.from === null || store.pendingBytes > pendingBytesMax) await store.written()
    const { from, to } = trees.rangeOf(partition, 0, leavesPerPartition)
    const { rows, next } = await store.scan({ from: compared.from ?? from, to }, sliceRowsMax)
    const isSafe = (key: ObjectKey) =>
      compared.isSafe[trees.leafOf(key).leaf] === true || generations.isDropped(key.bucket)
    const unsure = rows.filter(({ key }) => !isSafe(key))
    const known = await this.#compareRows(ring, partition, compared, unsure)
    const { recovery } = governor.budget
    let sinceMs = clock.monotonic()
    const fateOf = (key: ObjectKey): RowFate =>
      isSafe(key) || known.has(key.id) ? 'delete' : 'turnIntoHint'
    const loadsValues = rows.some(
      ({ key, row }) => fateOf(key) === 'turnIntoHint' && lacksValues(row)
    )
    for (const batch of batches(rows, loadsValues ? largeRowsAtOnce : recovery.rowsAtOnce)) {
      if (ring !== this.#options.ring()) return
      await Promise.all(batch.map(({ key }) => this.#removeRow(ring, key, fateOf(key))))
      if (!store.hasRoom) await store.written()
      sinceMs = await recovery.giveWay(sinceMs)
    }
    recovery.worked(sinceMs)
    this.deletionRate.observe(this.rowsDeleted)
    compared.from = next
    if (next !== null) return
    this.#compared.delete(partition)
    // A scan misses the rows in a damaged block, so they are looked up among the store's damaged keys.
    for (const key of store.nextDamagedKeys(sliceRowsMax)) {
      if (trees.leafOf(key).partition === partition)
        await this.#removeRow(ring, key, 'turnIntoHint')
    }
    // If the tree still counts rows, they were lost. Verifying the tree corrects the count.
    if (trees.keysIn(partition) !== 0) await keeper.verify(partition)
  }

  /** Resolves with the ids of the keys whose rows a majority of the replicas holds or supersedes. */
  async #compareRows(
    ring: Ring,
    partition: number,
    { silent }: Compared,
    rows: readonly ScannedRow[]
  ): Promise<ReadonlySet<string>> {
    const { isWithinReach, compareRows } = this.#options
    const known = new Set<string>()
    const quorum = handoverQuorum(ring, partition)
    const isPrompt = (id: string) => isWithinReach(id) && !silent.has(id)
    const intact = rows.flatMap(({ key, row }) =>
      row === null ? [] : { keyId: key.id, leftover: leftoverOf(key, row) }
    )
    for (const batch of batches(intact, comparedBytesMax, ({ leftover }) => bytesOf(leftover))) {
      const leftovers = batch.map(({ leftover }) => leftover)
      const ask = async (id: string) => [id, await compareRows(id, leftovers)] as const
      const asked = ring
        .replicas(partition)
        .filter((id) => isPrompt(id) || !isMetBy(quorum, isPrompt))
      const answers = new Map(await Promise.all(asked.map(ask)))
      for (const [id, answer] of answers) {
        if (answer === null) silent.add(id)
        else silent.delete(id)
      }
      for (const [i, { keyId }] of batch.entries()) {
        if (isMetBy(quorum, (id) => answers.get(id)?.[i] === true)) known.add(keyId)
      }
    }
    return known
  }

  /** Removes a leftover row. It keeps the row if the ring has changed, because this node may be a replica again. */
  async #removeRow(ring: Ring, key: ObjectKey, fate: RowFate): Promise<void> {
    const { selfId, store, hints } = this.#options
    const isSafe = fate === 'delete'
    const needs = isSafe
      ? rowUncached
      : { ...wholeRowUncached, systemRows: () => hints.rowsOf([selfId], key) }
    await store.withRows(key, needs, () => {
      if (ring !== this.#options.ring()) return
      if (!isSafe) mark('a leftover row is handed over before it is deleted')
      const remove = (row: Row | null) => ({
        next: { versions: [], localActor: null },
        result: isSafe || row === null ? null : store.withValues(key, row.versions)
      })
      // If the row turns out to be damaged, the store records that, and the next pass deletes it.
      unlessDamaged(() => {
        store.shrink(key, remove, ({ result }) => {
          if (result === null) return []
          // The hint replaces a row of the same size, so the size limit of hints does not apply.
          return hints.change(selfId, key, result, Infinity) ?? []
        })
        this.rowsDeleted++
      })
    })
  }
}

function leftoverOf({ bucket, key }: ObjectKey, { versions }: Row): LeftoverRow {
  const dots = encodeDots(versions.map(({ dot }) => dot))
  return { bucket, key, dots, rank: Math.max(0, ...versions.map(lwwRankOf)) }
}

function bytesOf({ bucket, key, dots }: LeftoverRow): number {
  return bucket.length + key.length + dots.length
}

/** Returns the first bytes of the hash of each leaf, concatenated. */
function leafDigests(trees: MerkleTrees, partition: number): Buffer {
  const tree = trees.snapshot(partition)
  const digests = Buffer.alloc(leavesPerPartition * leafDigestBytes)
  for (let leaf = 0; leaf < leavesPerPartition; leaf++) {
    tree.node(leafLevel, leaf).copy(digests, leaf * leafDigestBytes, 0, leafDigestBytes)
  }
  return digests
}

/** Answers a former replica: for each leaf, whether this node has the same rows on disk. */
export async function compareLeaves(
  { store, trees, keeper }: Pick<HandoverOptions, 'store' | 'trees' | 'keeper'>,
  partition: number,
  theirs: Uint8Array
): Promise<boolean[]> {
  await keeper.ready(partition)
  const ours = leafDigests(trees, partition)
  await store.written()
  return Array.from({ length: leavesPerPartition }, (_, leaf) => {
    const [start, end] = [leaf * leafDigestBytes, (leaf + 1) * leafDigestBytes]
    return equalBytes(ours.subarray(start, end), theirs.subarray(start, end))
  })
}

/**
 * Answers a former replica: for each row, whether this node holds or supersedes all its versions on disk. A hint with that
 * row would change nothing here. Errors: DecodeError.
 */
export async function compareRows(store: Store, rows: readonly LeftoverRow[]): Promise<boolean[]> {
  checkInput(rows.length <= sliceRowsMax, 'a comparison has too many rows')
  const theirs = rows.map(({ bucket, key, dots, rank }) => {
    checkInput(bucket.length <= 0xffff, 'a bucket name is too long')
    return { key: keyOf(bucket, key), dots: decodeDots(dots), rank }
  })
  const isHeld = ({ key, dots, rank }: (typeof theirs)[number]) => {
    const held = unlessDamaged(() => store.read(key)?.versions) ?? []
    return dots.every((dot) => isKnown(held, { dot, timeMs: rank }, modeOf(key)))
  }
  const known: boolean[] = []
  for (const some of batches(theirs, store.rowsAtOnce)) {
    const keys = some.map(({ key }) => key)
    known.push(...(await store.withManyRows(keys, 'compare', () => some.map(isHeld))))
  }
  await store.written()
  return known
}
