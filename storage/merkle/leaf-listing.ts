import { compareBytes } from '../../core/bytes.ts'
import { digestBytes } from '../../core/hash.ts'
import { sliceRowsMax, smallRowBytesMax } from '../../core/limits.ts'
import { batches } from '../../core/lists.ts'
import { unlessDamaged } from '../rows/damage.ts'
import type { ObjectKey } from '../rows/keys.ts'
import type { Row } from '../rows/row-codec.ts'
import { rowOnly } from '../rows/row-loader.ts'
import type { ScannedRow } from '../rows/row-reader.ts'
import type { Slice } from '../rows/staged-rows.ts'
import type { Store } from '../rows/store.ts'
import { type Versions, withoutValue } from '../versions/version.ts'
import { LeafSums } from './leaf-sums.ts'
import type { MerkleTree } from './merkle-tree.ts'
import type { LeafPlace, MerkleTrees } from './merkle-trees.ts'

interface ListedRow {
  readonly key: ObjectKey
  /** Their values and metadata may be missing. */
  readonly versions: Versions
  readonly objectHash: Uint8Array
  readonly entryDigest: Uint8Array
}

/** The intact rows of a leaf at one moment, in key order. */
export interface LeafListing {
  readonly leaf: number
  readonly entries: readonly ListedRow[]
  /** Whether the rows added up to the leaf of the tree. */
  readonly agrees: boolean
}

/** Lists ascending leaves in one scan. Rows that change meanwhile are read again after the last slice. */
export async function listLeaves(
  store: Store,
  trees: MerkleTrees,
  partition: number,
  leaves: readonly number[]
): Promise<readonly LeafListing[]> {
  const [first, last] = [leaves[0], leaves.at(-1)]
  if (first === undefined || last === undefined) return []
  const tree = trees.of(partition)
  const { from, to } = trees.rangeOf(partition, first, last + 1)
  const listed = new Map(leaves.map((leaf) => [leaf, new Map<string, ListedRow>()]))
  const changedKeys = new Map<string, ObjectKey>()
  const changed = (key: ObjectKey) => changedKeys.set(key.id, key)
  const observer = { partition, first, end: last + 1, changed, distrusted: changed }
  const put = (key: ObjectKey, row: Row | null) => {
    const ofLeaf = listed.get(trees.leafOf(key).leaf)
    if (row === null) {
      ofLeaf?.delete(key.id)
      return
    }
    ofLeaf?.set(key.id, listedRowOf(trees, key, row))
  }
  const visit = ({ rows, next }: Slice<ScannedRow>): Buffer | null => {
    for (const { key, row } of rows) put(key, row)
    return next
  }
  const readAgain = (key: ObjectKey) => {
    changedKeys.delete(key.id)
    put(
      key,
      unlessDamaged(() => store.read(key))
    )
  }
  const isWanted = (row: Buffer) => listed.has(trees.leafOf({ row }).leaf)
  trees.observers.add(observer)
  try {
    for (let step: Buffer | null = from; step !== null;) {
      step = await store.visitSlice({ from: step, to }, visit, isWanted)
    }
    // The iteration also meets the keys that change during its waits.
    for (const key of changedKeys.values()) {
      if (store.isLoaded(key)) readAgain(key)
      else await store.withRows(key, rowOnly, () => readAgain(key))
    }
    return [...listed].map(([leaf, found]) => listingOf(tree, leaf, [...found.values()]))
  } finally {
    trees.observers.delete(observer)
  }
}

/** The distinct keys of a leaf in which two replicas may differ. */
export interface LeafCandidates extends LeafPlace {
  readonly candidates: readonly ObjectKey[]
}

/** The intact rows of some keys of a leaf, and what the leaf holds beside them, at one moment. */
export interface CandidateListing extends LeafCandidates {
  readonly entries: readonly ListedRow[]
  /** The digest that the leaf would have without those rows. Null if the leaf waits for a recount. */
  readonly remainder: Uint8Array | null
}

/**
 * Looks up the candidates of some leaves. The sums of a leaf are additive, so its remainder needs no other row. A candidate
 * whose row has vanished or reverted on the disk leaves a remainder that no other replica has.
 */
export async function lookUpCandidates(
  store: Store,
  trees: MerkleTrees,
  leaves: readonly LeafCandidates[]
): Promise<CandidateListing[]> {
  const sums = new LeafSums(1)
  const lookUp = ({ partition, leaf, candidates }: LeafCandidates): CandidateListing => {
    const entries = candidates.flatMap((key) => {
      const row = unlessDamaged(() => store.read(key))
      return row === null ? [] : listedRowOf(trees, key, row)
    })
    const tree = trees.of(partition)
    sums.set(0, tree.leaves, leaf)
    for (const { entryDigest } of entries) sums.change(0, entryDigest, null)
    const remainder = tree.distrusted.has(leaf) ? null : sums.toBytes().subarray(-digestBytes)
    return { partition, leaf, candidates, entries, remainder }
  }
  const listings: CandidateListing[] = []
  for (const some of batches(leaves, store.rowsAtOnce, ({ candidates }) => candidates.length)) {
    const keys = some.flatMap(({ candidates }) => candidates)
    listings.push(...(await store.withManyRows(keys, 'compare', () => some.map(lookUp))))
  }
  return listings
}

function listedRowOf(trees: MerkleTrees, key: ObjectKey, row: Row): ListedRow {
  const { versions, objectHash, objectBytes } = row
  const entryDigest = trees.entryDigest(key.row, objectHash)
  if (objectBytes.length <= smallRowBytesMax) return { key, versions, objectHash, entryDigest }
  return {
    key,
    versions: versions.map(withoutValue),
    objectHash: new Uint8Array(objectHash),
    entryDigest
  }
}

function listingOf(tree: MerkleTree, leaf: number, entries: ListedRow[]): LeafListing {
  entries.sort((a, b) => compareBytes(a.key.row, b.key.row))
  const sums = new LeafSums(1)
  for (const { entryDigest } of entries) sums.change(0, null, entryDigest)
  const agrees = tree.leaves.isEqual(leaf, sums, 0) && !tree.distrusted.has(leaf)
  return { leaf, entries, agrees }
}

/** Starting a slice costs as much as skipping this many rows, which are neither decoded nor hashed. */
const rowsSkippedMax = 20

/** Splits ascending leaves into groups that are worth one scan each. */
export function groupNearbyLeaves(leaves: readonly number[], rowsInLeaf: number): number[][] {
  const groups: number[][] = []
  for (const leaf of leaves) {
    const group = groups.at(-1)
    const isNear = (leaf - (group?.at(-1) ?? 0) - 1) * rowsInLeaf <= rowsSkippedMax
    const isShort = (leaf + 1 - (group?.[0] ?? 0)) * rowsInLeaf <= sliceRowsMax
    if (group !== undefined && isNear && isShort) group.push(leaf)
    else groups.push([leaf])
  }
  return groups
}
