import { compareBytes, equalBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError, notReady } from '../../core/errors.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { getOrCreate } from '../../core/maps.ts'
import { compareByKey } from '../../core/order.ts'
import { LeafSums } from '../../storage/merkle/leaf-sums.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { decodeObject, encodeObject } from '../../storage/versions/object-codec.ts'
import { hashObject } from '../../storage/versions/version.ts'
import { blockOf, type Leaf, leavesIn, type PackedRow } from '../format/block.ts'
import { forEachAtOnce } from '../job.ts'
import { backupFailed } from '../target/target.ts'
import type { BackupRun } from './backup-run.ts'
import type { PackWriter } from './pack-writer.ts'
import { PartitionView } from './partition-view.ts'
import type { StoredLeaves } from './stored-leaves.ts'

interface PartitionCopy extends BackupRun {
  readonly partition: number
  /** The leaves that are not yet in the backup, ascending. An attempt continues where the previous one failed. */
  readonly open: Set<number>
  readonly stored: StoredLeaves
  readonly packs: PackWriter
  /** The nodes that the backup has gone on without, in any partition. */
  readonly missingNodes: Set<string>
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
 * Copies one partition into the backup, with retries. A leaf on which the replicas agree is copied from one of them, unless
 * the target has it. Any other leaf is read from all of them and merged. Errors: `backup_failed`.
 */
export async function copyPartition(options: Omit<PartitionCopy, 'open'>): Promise<void> {
  const copy = { ...options, open: new Set(Array(leavesPerPartition).keys()) }
  const { source, job, allowIncomplete, missingNodes, open, partition } = copy
  let failing = { sinceMs: 0, open: -1 }
  while (open.size > 0) {
    job.signal.throwIfAborted()
    try {
      const view = await PartitionView.take(source, job, partition)
      checkCoverage(copy, view, [...view.trees.keys()])
      for (const node of view.absences.keys()) {
        job.note(
          `replica ${node} did not always answer; a write with a lower w than usual may be only there`
        )
      }
      if ((await copyAgreed(copy, view)) === 'done') await mergeRest(copy, view)
    } catch (thrown) {
      const mayPass = thrown instanceof AnnealError && thrown.code !== 'backup_failed'
      if (!mayPass && !(thrown instanceof DecodeError || thrown instanceof Gap)) throw thrown
      const nowMs = performance.now()
      const isOverloaded = thrown instanceof AnnealError && thrown.code === 'overloaded'
      if (isOverloaded || failing.open !== open.size) failing = { sinceMs: nowMs, open: open.size }
      job.reason = `cannot read partition ${partition}: ${thrown.message}`
      if (nowMs - failing.sinceMs <= retryForMs) await job.sleep(retryEveryMs)
      else if (!(thrown instanceof Gap)) throw backupFailed(job.reason)
      else if (allowIncomplete) for (const node of thrown.nodes) missingNodes.add(node)
      else
        throw backupFailed(
          `${job.reason}; bring them back, or save the rest with --allow-incomplete`
        )
    }
  }
}

/**
 * Checks that the replicas that answered cover all acknowledged writes. A backup that is already incomplete waits for
 * no further node.
 */
function checkCoverage(
  { missingNodes }: PartitionCopy,
  view: PartitionView,
  answered: readonly string[]
): void {
  const nodes = view.missingNodes(answered)
  if (nodes.length > 0 && missingNodes.size === 0) throw new Gap(view, nodes)
  for (const node of nodes) missingNodes.add(node)
}

/**
 * Copies the leaves on which the replicas agree. It stops early if clients have made the view outdated. A large
 * partition takes minutes, and with its first trees most leaves would have to be read again from all replicas.
 */
async function copyAgreed(copy: PartitionCopy, view: PartitionView): Promise<'done' | 'outdated'> {
  const { stored, packs, open, partition } = copy
  const [node, tree] = chooseReplica(copy, view)
  const trees = [...view.trees.values()]
  const wanted: number[] = []
  for (const leaf of open) {
    if (view.hinted.has(leaf) || !trees.every((other) => other.isEqual(leaf, tree, leaf))) continue
    if (stored.choose(partition, leaf, tree, leaf)) open.delete(leaf)
    else wanted.push(leaf)
  }
  // A new view lists the hints again, so each hint makes it more expensive.
  let rowsUntilNewView = rowsPerViewMin + sumOf([...view.hinted.values()], (keys) => keys.length)
  while (wanted.length > 0) {
    const block = await view.fetch(node, firstLeaves(wanted, tree))
    wanted.splice(0, block.leaves.length)
    // If the rows add up to another sum, they were written meanwhile or are damaged.
    const sums = LeafSums.fromBytes(block.sums)
    const isProven = (leaf: number, position: number) => tree.isEqual(leaf, sums, position)
    if (block.leaves.every(isProven)) await packs.add(partition, block)
    else
      await storeLeaves(
        copy,
        (await leavesIn(block)).filter(({ leaf }, i) => isProven(leaf, i))
      )
    const proven = block.leaves.filter(isProven)
    for (const leaf of proven) open.delete(leaf)
    rowsUntilNewView -= sumOf(proven, (leaf) => tree.count(leaf))
    if (proven.length < block.leaves.length && rowsUntilNewView <= 0) return 'outdated'
  }
  return 'done'
}

async function storeLeaves(
  { packs, partition }: PartitionCopy,
  leaves: readonly Leaf[]
): Promise<void> {
  if (leaves.length > 0) await packs.add(partition, await blockOf(leaves))
}

/** Chooses the replica to copy from. The choice spreads the partitions over the replicas of this region. */
function chooseReplica(
  { source, partition }: PartitionCopy,
  { trees }: PartitionView
): readonly [string, LeafSums] {
  const all = [...trees].sort(compareByKey)
  const near = all.filter(([node]) => !source.isFar(node))
  const candidates = near.length > 0 ? near : all
  return candidates[partition % candidates.length] ?? ['', new LeafSums(0)]
}

async function mergeRest(copy: PartitionCopy, view: PartitionView): Promise<void> {
  const { stored, open, partition } = copy
  const [, tree] = chooseReplica(copy, view)
  while (open.size > 0) {
    const wanted = firstLeaves([...open], tree)
    const fetch = async (node: string) => {
      const block = await view.fetch(node, wanted)
      return { node, damaged: block.damaged, leaves: await leavesIn(block) }
    }
    const answers = await Promise.all([...view.trees.keys()].map(fetch))
    view.checkEpoch()
    const leaves = wanted.slice(0, Math.min(...answers.map(({ leaves }) => leaves.length)))
    const merged: Leaf[] = []
    await forEachAtOnce(leaves.entries(), leavesMergedAtOnce, async ([i, leaf]) => {
      const copies = answers.flatMap(({ node, damaged, leaves }) => {
        const held = leaves[i]
        return held === undefined || damaged.includes(leaf) ? [] : [[node, held] as const]
      })
      merged[i] = await mergeLeaf(copy, view, leaf, new Map(copies))
    })
    const changed = merged.filter(
      ({ leaf, sum }) => !stored.choose(partition, leaf, LeafSums.fromBytes(sum), 0)
    )
    await storeLeaves(copy, changed)
    for (const leaf of leaves) open.delete(leaf)
  }
}

/** Takes the rows on which all copies agree, and reads the other keys as a client does. */
async function mergeLeaf(
  copy: PartitionCopy,
  view: PartitionView,
  leaf: number,
  copies: Map<string, Leaf>
): Promise<Leaf> {
  const { source, job } = copy
  if (copies.size === 0) throw notReady(`leaf ${leaf} is damaged on all replicas that answer`)
  if (copies.size < view.trees.size) checkCoverage(copy, view, [...copies.keys()])
  // Usually a write has only reached the replicas after the comparison. The rows then need no decoding.
  const [one, ...others] = copies.values()
  const isSame = one !== undefined && others.every(({ sum }) => sum.equals(one.sum))
  if (isSame && !view.hinted.has(leaf)) return one
  const r = view.readQuorum([...copies.keys()])
  const rows: PackedRow[] = []
  const sums = new LeafSums(1)
  for (const { key, objects } of byKey(copies.values(), view.hinted.get(leaf) ?? [])) {
    job.signal.throwIfAborted()
    const [first] = objects
    const isAgreed =
      first !== undefined &&
      objects.length === copies.size &&
      objects.every((object) => equalBytes(object, first))
    const versions = isAgreed ? decodeObject(first) : await source.read(key, r)
    if (versions.length === 0) continue
    const object = isAgreed ? first : encodeObject(versions, 'whole')
    rows.push({ bucket: key.bucket, key: key.key, object })
    sums.change(0, null, source.entryDigest(key.row, hashObject(versions)))
  }
  return { leaf, rows, sum: sums.toBytes() }
}

/** The leaves for one request. */
function firstLeaves(leaves: readonly number[], tree: LeafSums): number[] {
  let rows = 0
  const last = leaves.findIndex((leaf) => {
    rows += tree.count(leaf)
    return rows >= rowsPerRequest
  })
  return leaves.slice(0, last < 0 ? leaves.length : last + 1)
}

/**
 * Groups the objects of several copies by key, in key order. A hinted key gets no objects, so that it is always read.
 */
function byKey(copies: Iterable<Leaf>, hinted: readonly ObjectKey[]) {
  const groups = new Map<string, { key: ObjectKey; objects: Uint8Array[] }>()
  for (const row of [...copies].flatMap(({ rows }) => rows)) {
    const key = keyOf(row.bucket, row.key)
    getOrCreate(groups, key.id, () => ({ key, objects: [] })).objects.push(row.object)
  }
  for (const key of hinted) groups.set(key.id, { key, objects: [] })
  return [...groups.values()].sort((a, b) => compareBytes(a.key.row, b.key.row))
}
