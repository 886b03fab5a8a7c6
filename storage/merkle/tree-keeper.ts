import { leavesPerPartition } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { ascending } from '../../core/order.ts'
import type { Clock, Log, Timers } from '../../core/ports.ts'
import { allPartitions } from '../../ring/ring.ts'
import { type ObjectKey, valuesOfRange } from '../rows/keys.ts'
import type { Store } from '../rows/store.ts'
import { KeyFilters } from './key-filters.ts'
import { groupNearbyLeaves, type LeafListing, listLeaves } from './leaf-listing.ts'
import { recountLeaves } from './leaf-recount.ts'
import { type LeafScanner, type ScrubContext, type ScrubResult, scrubLeaves } from './leaf-scrub.ts'
import type { LeafRange, MerkleTrees } from './merkle-trees.ts'
import { TreeCheckpoints } from './tree-checkpoint.ts'
import { TreeRestorer } from './tree-restorer.ts'

export interface TreeKeeperOptions {
  readonly store: Store
  /** The trees that the store was opened with. */
  readonly trees: MerkleTrees
  readonly clock: Clock
  readonly timers: Timers
  readonly log: Log
  readonly scanner: LeafScanner
  /** See `Levels.checkTables`. Missing if the database has no tables. */
  readonly checkTables?: ((passes: number) => Promise<number>) | undefined
  /** Rows of a leaf have vanished or reverted. The tree matches the rows again, so anti-entropy finds the difference. */
  readonly events: { onLeafMismatch(partition: number, leaf: number): void }
}

/** The work and the findings of one call of `scrubFrom`. */
export interface ScrubStep {
  rows: number
  /** The size of the rows, their large values and the verified tables. */
  bytes: number
  faultyLeaves: number
  /** The position at which to continue; null after the last leaf. */
  next: number | null
}

/** The rows and leaves that a scrub has covered, which determine the share of the tables that it verifies. */
interface TableShare {
  readonly rows: number
  readonly leaves: number
  /** How often each table is verified while all rows are scrubbed once. */
  readonly passes: number
}

/** After this time without a change, all checkpoints are written, and the disk can be idle. */
const calmMs = 20_000
/**
 * The checkpoints of recounted partitions are written only this often. An empty replica receives rows in key order, and
 * checkpoints between them would make LevelDB compact most of them again.
 */
const recountedEveryMs = 60_000
/** The journal may always grow to this cost. A node with few partitions would otherwise write checkpoints all the time. */
const journalCostMin = 65_536
/** This many groups of leaves are read at once, so that their waits for the disk overlap. */
const scansAtOnce = 16
/** A verification reads whole leaves with about this many rows in one step. */
const rowsPerVerifyStep = 4096
const loggedLeavesMax = 16

/** Keeps the Merkle trees consistent with the rows across restarts, crashes and damage. */
export class TreeKeeper {
  readonly checkpoints: TreeCheckpoints
  readonly #options: TreeKeeperOptions
  readonly #store: Store
  readonly #trees: MerkleTrees
  readonly #context: ScrubContext
  readonly #restorer: TreeRestorer
  readonly #verifying = new Map<number, Promise<readonly number[]>>()
  /** The number of changes in the trees at the last call of `checkpointDue`; null before the first. */
  #seenChanges: number | null = null
  /** When that number last rose. It is null once the checkpoints include those changes. */
  #changedMs: number | null = null
  /** When the checkpoints of recounted partitions are written next. */
  #recountedDueMs: number

  private constructor(options: TreeKeeperOptions) {
    this.#options = options
    this.#recountedDueMs = options.clock.monotonic() + recountedEveryMs
    this.#store = options.store
    this.#trees = options.trees
    this.checkpoints = new TreeCheckpoints(options.store, options.trees)
    this.#context = {
      store: options.store,
      trees: options.trees,
      scanner: options.scanner,
      onDiffering: (partition, leaves) => this.#noteMismatch(partition, leaves)
    }
    this.#restorer = new TreeRestorer(this.#context, options.timers, options.log)
  }

  /** Loads the checkpoints and key filters, and starts to recount the leaves that they do not cover. */
  static async open(options: TreeKeeperOptions): Promise<TreeKeeper> {
    const keeper = new TreeKeeper(options)
    const filters = await KeyFilters.read(options.store)
    await keeper.checkpoints.load(options.log)
    options.trees.filters.adopt(options.store, filters)
    return keeper
  }

  /** Whether no leaf of the partition waits for a recount. */
  isReady(partition: number): boolean {
    return this.#trees.isTrusted(partition)
  }

  /** Resolves when all leaves are trusted. Errors: `not_ready`; `internal` for unreadable rows. */
  ready(partition: number): Promise<void> {
    return this.#restorer.ready(partition)
  }

  /** Lists the rows of some leaves, which must be in ascending order. A leaf that does not match its rows is recounted and reported. */
  async listAll(partition: number, leaves: readonly number[]): Promise<readonly LeafListing[]> {
    while (!this.isReady(partition)) await this.ready(partition)
    const listings: LeafListing[] = []
    const rowsInLeaf = this.#trees.keysIn(partition) / leavesPerPartition
    const groups = groupNearbyLeaves(leaves, rowsInLeaf)
    const list = (group: number[]) => listLeaves(this.#store, this.#trees, partition, group)
    for (let first = 0; first < groups.length; first += scansAtOnce) {
      const found = await Promise.all(groups.slice(first, first + scansAtOnce).map(list))
      listings.push(...found.flat())
    }
    for (const { leaf, agrees } of listings) {
      if (agrees || this.#trees.of(partition).distrusted.has(leaf)) continue
      await recountLeaves(this.#context, { partition, first: leaf, end: leaf + 1 })
    }
    return listings
  }

  /**
   * Checks the key's leaf against its rows, and returns whether the leaf is confirmed. An empty leaf is not read,
   * because LevelDB would have to skip all deleted rows after it.
   */
  async check(key: ObjectKey): Promise<boolean> {
    const { partition, leaf } = this.#trees.leafOf(key)
    while (!this.isReady(partition)) await this.ready(partition)
    const tree = this.#trees.of(partition)
    if (tree.leaves.count(leaf) > 0) await this.listAll(partition, [leaf])
    return !tree.unconfirmed.has(leaf)
  }

  /** Scrubs a whole partition, corrects its tree, and returns the faulty leaves. Concurrent calls share the result. */
  verify(partition: number): Promise<readonly number[]> {
    const begin = () =>
      this.verifyInSteps(partition, async () => {})
        .then(({ faulty }) => faulty)
        .finally(() => this.#verifying.delete(partition))
    return this.#verifying.getOrInsertComputed(partition, begin)
  }

  /** Like `verify`, but awaits `giveWay` between its steps. That may end the scan by rejecting, so calls share nothing. */
  async verifyInSteps(
    partition: number,
    giveWay: () => Promise<void>
  ): Promise<{ readonly rows: number; readonly faulty: readonly number[] }> {
    const faulty = new Set<number>()
    let rows = 0
    for (let first = 0; first < leavesPerPartition;) {
      if (first > 0) await giveWay()
      const step = await this.#scrub(partition, first, rowsPerVerifyStep)
      // The running pass may have checked a table before it was damaged, so a second, whole pass must follow it.
      await this.#checkTables({ rows: step.rows, leaves: step.end - first, passes: 2 })
      for (const leaf of step.faulty) faulty.add(leaf)
      rows += step.rows
      first = step.end
    }
    await this.ready(partition)
    return { rows, faulty: [...faulty].sort(ascending) }
  }

  /** Rereads the rows of some leaves for the trees' followers, without their large values. */
  async reread(range: LeafRange): Promise<void> {
    await this.ready(range.partition)
    await recountLeaves(this.#context, range)
  }

  /** Scrubs whole leaves with about `rowsMax` rows, and their values. `position` numbers the leaves across partitions. */
  async scrubFrom(position: number, rowsMax: number): Promise<ScrubStep> {
    const step: ScrubStep = { rows: 0, bytes: 0, faultyLeaves: 0, next: position }
    while (step.next !== null && step.rows < rowsMax) {
      const partition = Math.floor(step.next / leavesPerPartition)
      const first: number = step.next % leavesPerPartition
      const { rows, bytes, faulty, end } = await this.#scrub(partition, first, rowsMax - step.rows)
      step.rows += rows
      const tableBytes = await this.#checkTables({ rows, leaves: end - first, passes: 1 })
      step.bytes += bytes + tableBytes
      step.faultyLeaves += faulty.size
      const next: number = partition * leavesPerPartition + end
      step.next = next < this.#trees.partitions * leavesPerPartition ? next : null
    }
    return step
  }

  /**
   * Writes the checkpoints that are due. Call it periodically. The journal may grow as large as the checkpoints, so
   * they add a constant cost to each write, and a start reads a constant amount.
   */
  async checkpointDue(): Promise<void> {
    const nowMs = this.#options.clock.monotonic()
    const { changes, journal, partitions } = this.#trees
    if (changes !== this.#seenChanges) this.#changedMs = nowMs
    this.#seenChanges = changes
    const hasCalmedDown = this.#changedMs !== null && nowMs - this.#changedMs >= calmMs
    if (hasCalmedDown || journal.cost > Math.max(journalCostMin, partitions * leavesPerPartition)) {
      this.#changedMs = null
      await this.checkpoints.writeAll()
    } else if (nowMs >= this.#recountedDueMs) {
      this.#recountedDueMs = nowMs + recountedEveryMs
      await this.checkpoints.writeRecounted()
    }
  }

  /** Stops recounting leaves, and waits for the running recount. */
  stopCounting(): Promise<void> {
    return this.#restorer.stop()
  }

  /** Stops recounting and saves all checkpoints and key filters. The store stays open. */
  async close(): Promise<void> {
    await this.#restorer.stop()
    await this.checkpoints.writeAll()
    await this.#trees.filters.save(this.#store)
  }

  /** Scrubs the leaves from `first` on that have about `rowsMax` rows together. */
  async #scrub(partition: number, first: number, rowsMax: number): Promise<ScrubResult> {
    await this.ready(partition)
    const end = this.#trees.of(partition).endAfterRows(first, rowsMax)
    return scrubLeaves(this.#context, { partition, first, end })
  }

  /**
   * Verifies a share of the tables, and returns their bytes. A scan uses neither the filters nor the index keys of a table,
   * so only their checksums show that a lookup would miss a row.
   */
  async #checkTables({ rows, leaves, passes }: TableShare): Promise<number> {
    const { checkTables, trees } = this.#options
    if (checkTables === undefined) return 0
    const allRows = sumOf(allPartitions(trees), (partition) => trees.keysIn(partition))
    const share = allRows > 0 ? rows / allRows : leaves / (trees.partitions * leavesPerPartition)
    return checkTables(passes * Math.min(share, 1))
  }

  #noteMismatch(partition: number, leaves: readonly number[]): void {
    this.#options.log.error(
      { partition, leaves: leaves.slice(0, loggedLeavesMax), count: leaves.length },
      'rows do not match the Merkle tree; fetching them from the other replicas'
    )
    this.#trees.filters.discard(partition)
    this.#trees.doubt(partition)
    // The lost rows may have held this node's dots.
    this.#store.noteLoss('rows do not match the Merkle tree')
    for (const leaf of leaves) {
      this.#options.events.onLeafMismatch(partition, leaf)
      const rows = this.#trees.rangeOf(partition, leaf, leaf + 1)
      this.#store.deleteStrayValues(valuesOfRange(rows))
    }
  }
}
