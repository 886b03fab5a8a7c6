import { assert } from '../../core/assert.ts'
import { compareBytes, equalBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError, notReady } from '../../core/errors.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { compareByKey } from '../../core/order.ts'
import { forEachAtOnce } from '../../core/waiting.ts'
import { LeafSums } from '../../storage/merkle/leaf-sums.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import { decodeObject, encodeObject, isLockedObject } from '../../storage/versions/object-codec.ts'
import { hashObject, hasIntent, type Versions } from '../../storage/versions/version.ts'
import { blockOf, type Leaf, leavesIn, type PackedRow } from '../format/block.ts'
import type { Job } from '../job.ts'
import { backupFailed } from '../target/target.ts'
import type { ClusterSource } from './cluster-source.ts'
import type { PackWriter } from './pack-writer.ts'
import { PartitionView } from './partition-view.ts'
import type { StoredLeaves } from './stored-leaves.ts'
import type { TornBuckets } from './torn-buckets.ts'

/** What the copies of all partitions of one backup share. */
interface CopyOptions {
  readonly source: ClusterSource
  readonly job: Job
  readonly stored: StoredLeaves
  readonly packs: PackWriter
  readonly torn: TornBuckets
  /** The nodes that the backup has gone on without, in any partition. A copy adds to them. */
  readonly missingNodes: Set<string>
  /** Whether the backup goes on without nodes that stay unreadable. */
  readonly allowsIncomplete: boolean
}

/** One key, with its encoded object from each copy of its leaf that has the key. */
interface KeyCopies {
  readonly key: ObjectKey
  readonly objects: Uint8Array[]
}

/** The error for nodes that cannot be read and may hold acknowledged writes that no other node has. */
class Gap extends Error {
  readonly nodes: readonly string[]

  constructor(view: PartitionView, nodes: readonly string[]) {
    super(`acknowledged writes may be only on nodes that cannot be read (${view.explain(nodes)})`)
    this.nodes = nodes
  }
}

const rowsPerRequest = 512
/** Fetching the trees costs about as much as 100 rows, so a copy reads at least this many rows before it fetches them again. */
const rowsPerViewMin = 4 * rowsPerRequest
const leavesMergedAtOnce = 8
/** How long a partition is retried. This outlasts the restart of a replica. */
const retryForMs = 20_000
const retryEveryMs = 500

/**
 * Copies one partition into the backup. A leaf on which the replicas agree is copied from one of them, unless the target
 * has it. Any other leaf is read from all of them and merged.
 */
export class PartitionCopy {
  readonly #options: CopyOptions
  readonly #partition: number
  /** The leaves that are not yet in the backup, ascending. An attempt continues where the previous one failed. */
  readonly #open = new Set(Array(leavesPerPartition).keys())
  /** The time of the first failure since the last progress, and the number of open leaves then. Null before any failure. */
  #stall: { readonly sinceMs: number; readonly openLeaves: number } | null = null

  constructor(options: CopyOptions, partition: number) {
    this.#options = options
    this.#partition = partition
  }

  /** Makes attempts until all leaves are in the backup. Errors: `backup_failed`. */
  async run(): Promise<void> {
    while (this.#open.size > 0) {
      this.#options.job.signal.throwIfAborted()
      try {
        await this.#attempt()
      } catch (thrown) {
        if (!isRetryable(thrown)) throw thrown
        await this.#waitOrGiveUp(thrown)
      }
    }
  }

  async #attempt(): Promise<void> {
    const { source, job, torn } = this.#options
    const view = await PartitionView.take(source, job, this.#partition)
    this.#requireCoverage(view, [...view.trees.keys()])
    torn.begin(this.#partition, view.answers)
    for (const node of view.absences.keys()) {
      job.note(
        `replica ${node} did not always answer; a write with a lower w than usual may be only there`
      )
    }
    if ((await this.#copyAgreed(view)) === 'done') await this.#mergeRest(view)
  }

  /**
   * Pauses before the next attempt. After `retryForMs` without progress it fails the backup, or gives up the unreadable
   * nodes if the operator allows that. An overloaded node is alive, so each of its refusals restarts that period.
   */
  async #waitOrGiveUp(failure: Error): Promise<void> {
    const { job, allowsIncomplete, missingNodes } = this.#options
    const nowMs = job.ports.clock.monotonic()
    const openLeaves = this.#open.size
    const isOverloaded = failure instanceof AnnealError && failure.code === 'overloaded'
    if (this.#stall === null || this.#stall.openLeaves !== openLeaves || isOverloaded) {
      this.#stall = { sinceMs: nowMs, openLeaves }
    }
    job.reason = `cannot read partition ${this.#partition}: ${failure.message}`
    if (nowMs - this.#stall.sinceMs <= retryForMs) return job.sleep(retryEveryMs)
    if (!(failure instanceof Gap)) throw backupFailed(job.reason)
    if (!allowsIncomplete) {
      throw backupFailed(`${job.reason}; bring them back, or save the rest with --allow-incomplete`)
    }
    for (const node of failure.nodes) missingNodes.add(node)
  }

  /**
   * Throws Gap unless the replicas that answered cover all acknowledged writes. A backup that is already incomplete
   * waits for no further node, and only records it as missing.
   */
  #requireCoverage(view: PartitionView, answered: readonly string[]): void {
    const { missingNodes } = this.#options
    const nodes = view.missingNodes(answered)
    if (nodes.length > 0 && missingNodes.size === 0) throw new Gap(view, nodes)
    for (const node of nodes) missingNodes.add(node)
  }

  /**
   * Copies the leaves on which the replicas agree. It stops early if clients have made the view outdated. A large
   * partition takes minutes, and with its first trees most leaves would have to be read again from all replicas.
   */
  async #copyAgreed(view: PartitionView): Promise<'done' | 'outdated'> {
    const { stored, packs } = this.#options
    const { node, tree } = this.#chooseReplica(view)
    const trees = [...view.trees.values()]
    const wanted: number[] = []
    for (const leaf of this.#open) {
      const isAgreed = trees.every((other) => other.isEqual(leaf, tree, leaf))
      if (!isAgreed || view.hinted.has(leaf)) continue
      if (stored.choose(this.#partition, leaf, tree, leaf)) this.#open.delete(leaf)
      else wanted.push(leaf)
    }
    // A new view lists the hints again, so each hint makes it more expensive.
    let rowsUntilNewView = rowsPerViewMin + sumOf([...view.hinted.values()], (keys) => keys.length)
    while (wanted.length > 0) {
      const block = await view.fetch(node, leavesForOneRequest(wanted, tree))
      wanted.splice(0, block.leaves.length)
      // A leaf whose rows do not add up to the sum in the tree was written meanwhile, or is damaged.
      const sums = LeafSums.fromBytes(block.sums)
      const isProven = (leaf: number, position: number) =>
        tree.isEqual(leaf, sums, position) && !block.locked.includes(leaf)
      const proven = block.leaves.filter(isProven)
      const isWholeBlockProven = proven.length === block.leaves.length
      if (isWholeBlockProven) {
        await packs.add(this.#partition, block)
      } else {
        const leaves = await leavesIn(block)
        await this.#store(leaves.filter(({ leaf }, position) => isProven(leaf, position)))
      }
      for (const leaf of proven) this.#open.delete(leaf)
      rowsUntilNewView -= sumOf(proven, (leaf) => tree.count(leaf))
      if (!isWholeBlockProven && rowsUntilNewView <= 0) return 'outdated'
    }
    return 'done'
  }

  /** Reads the open leaves from all replicas that have answered, and stores the merged leaves that the target lacks. */
  async #mergeRest(view: PartitionView): Promise<void> {
    const { stored } = this.#options
    const { tree } = this.#chooseReplica(view)
    while (this.#open.size > 0) {
      const wanted = leavesForOneRequest([...this.#open], tree)
      const fetch = async (node: string) => {
        const block = await view.fetch(node, wanted)
        return { node, damaged: block.damaged, locked: block.locked, leaves: await leavesIn(block) }
      }
      const answers = await Promise.all([...view.trees.keys()].map(fetch))
      view.checkEpoch()
      // A replica may answer with only the first leaves, so the shortest answer decides.
      const answered = wanted.slice(0, Math.min(...answers.map(({ leaves }) => leaves.length)))
      const merged: Leaf[] = []
      await forEachAtOnce(answered.entries(), leavesMergedAtOnce, async ([position, leaf]) => {
        const copies = new Map<string, Leaf>()
        for (const { node, damaged, leaves } of answers) {
          const copy = leaves[position]
          if (copy !== undefined && !damaged.includes(leaf)) copies.set(node, copy)
        }
        const isLocked = answers.some(({ locked }) => locked.includes(leaf))
        merged[position] = await this.#mergeLeaf(view, leaf, copies, isLocked)
      })
      const changed: Leaf[] = []
      for (const one of merged) {
        const isInTarget = stored.choose(this.#partition, one.leaf, LeafSums.fromBytes(one.sum), 0)
        if (!isInTarget) changed.push(one)
      }
      await this.#store(changed)
      for (const leaf of answered) this.#open.delete(leaf)
    }
  }

  /** Merges the replicas' copies of a leaf. It takes the rows on which all copies agree, and reads the other keys as a client does. */
  async #mergeLeaf(
    view: PartitionView,
    leaf: number,
    copies: ReadonlyMap<string, Leaf>,
    isLocked: boolean
  ): Promise<Leaf> {
    const { source, job } = this.#options
    const [one, ...others] = copies.values()
    if (one === undefined) throw notReady(`leaf ${leaf} is damaged on all replicas that answer`)
    if (copies.size < view.trees.size) this.#requireCoverage(view, [...copies.keys()])
    // Usually a write has only reached the replicas after the comparison. The rows then need no decoding.
    const isSame = others.every(({ sum }) => sum.equals(one.sum))
    if (isSame && !isLocked && !view.hinted.has(leaf)) return one
    const r = view.readQuorum([...copies.keys()])
    const rows: PackedRow[] = []
    const sums = new LeafSums(1)
    for (const { key, objects } of byKey(copies.values(), view.hinted.get(leaf) ?? [])) {
      job.signal.throwIfAborted()
      const [first] = objects
      const isAgreed =
        first !== undefined &&
        !isLockedObject(first) &&
        objects.length === copies.size &&
        objects.every((object) => equalBytes(object, first))
      const versions = isAgreed ? decodeObject(first) : await this.#read(key, r)
      if (versions.length === 0) continue
      const object = isAgreed ? first : encodeObject(versions, 'whole')
      rows.push({ bucket: key.bucket, key: key.key, object })
      sums.change(0, null, source.entryDigest(key.row, hashObject(versions)))
    }
    return { leaf, rows, sum: sums.toBytes() }
  }

  /** An intent may be that of an acknowledged write, so it is resolved. A cluster that cannot do that still gets its backup. */
  async #read(key: ObjectKey, r: number): Promise<Versions> {
    const { source, job, torn } = this.#options
    const versions = await source.read(key, r)
    if (!versions.some(hasIntent)) return versions
    return source.readResolved(key).catch((thrown) => {
      if (!(thrown instanceof AnnealError)) throw thrown
      job.note('an atomic write could not be resolved, so its keys may have their earlier values')
      torn.add(bucketNameOf(key.bucket))
      return versions
    })
  }

  async #store(leaves: readonly Leaf[]): Promise<void> {
    if (leaves.length > 0) await this.#options.packs.add(this.#partition, await blockOf(leaves))
  }

  /** Chooses the replica to copy from. The choice spreads the partitions over the replicas of this region. */
  #chooseReplica({ trees }: PartitionView): { node: string; tree: LeafSums } {
    const all = [...trees].sort(compareByKey)
    const near = all.filter(([node]) => !this.#options.source.isFar(node))
    const candidates = near.length > 0 ? near : all
    const chosen = candidates[this.#partition % candidates.length]
    assert(chosen !== undefined, 'a view has the tree of at least one replica')
    const [node, tree] = chosen
    return { node, tree }
  }
}

/** Whether an error comes from a replica, so that another attempt may succeed. `backup_failed` comes from the target. */
function isRetryable(thrown: unknown): thrown is Error {
  if (thrown instanceof AnnealError) return thrown.code !== 'backup_failed'
  return thrown instanceof DecodeError || thrown instanceof Gap
}

/** Returns the first leaves, up to the one with which they reach `rowsPerRequest` rows. */
function leavesForOneRequest(leaves: readonly number[], tree: LeafSums): number[] {
  const taken: number[] = []
  let rows = 0
  for (const leaf of leaves) {
    taken.push(leaf)
    rows += tree.count(leaf)
    if (rows >= rowsPerRequest) break
  }
  return taken
}

/**
 * Groups the objects of several copies by key, in key order. A hinted key gets no objects, so that it is always read.
 */
function byKey(copies: Iterable<Leaf>, hinted: readonly ObjectKey[]): KeyCopies[] {
  const groups = new Map<string, KeyCopies>()
  for (const row of [...copies].flatMap(({ rows }) => rows)) {
    const key = keyOf(row.bucket, row.key)
    groups.getOrInsertComputed(key.id, () => ({ key, objects: [] })).objects.push(row.object)
  }
  for (const key of hinted) groups.set(key.id, { key, objects: [] })
  return [...groups.values()].sort((a, b) => compareBytes(a.key.row, b.key.row))
}
