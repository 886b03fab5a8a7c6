import { assert } from '../../core/assert.ts'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { leavesPerPartition, mebi } from '../../core/limits.ts'
import { forEachAtOnce } from '../../core/waiting.ts'
import { LeafSums } from '../../storage/merkle/leaf-sums.ts'
import { numberOf } from '../format/archive.ts'
import { type BackupManifest, bytesOfPacks, noPack } from '../format/manifest.ts'
import { type PackFile, type PackIndex, packNamePattern, readIndex } from '../format/pack.ts'
import { ArchivedFile, hasFile } from '../target/target.ts'
import type { BackupRun } from './backup-run.ts'

/** The share of current rows below which a pack is not used again, so that retention can free it. */
const liveShareMin = 0.5
/** Beyond this many runs that each added little, the leaves in their packs are stored again. */
const smallRunsMax = 32
const smallRunBytes = 2 * mebi
/** An index takes two requests to the target, and 100 GB of rows have 6,000 indexes. */
const indexesAtOnce = 8

/** For each leaf, the latest copy in the target, and whether it belongs to the backup that is being written. */
export class StoredLeaves {
  /** The rows in the chosen leaves. */
  rows = 0
  readonly #partitions: number
  readonly #packs: PackFile[] = []
  /** The pack of each leaf, as in `BackupManifest.packOfLeaf`. */
  readonly #packOfLeaf: Uint32Array
  readonly #sums: LeafSums
  readonly #isChosen: Uint8Array

  constructor(partitions: number) {
    const leaves = partitions * leavesPerPartition
    this.#partitions = partitions
    this.#packOfLeaf = new Uint32Array(leaves)
    this.#sums = new LeafSums(leaves)
    this.#isChosen = new Uint8Array(leaves)
  }

  /** The number of packs that the backup may use so far. */
  get packCount(): number {
    return this.#packs.length
  }

  /**
   * Learns the leaves of the previous backup, then those of interrupted runs for backup `number`. It learns none if they
   * are in more than `packsMax` packs.
   */
  async load(
    { archive, job }: BackupRun,
    previous: BackupManifest | null,
    number: number,
    packsMax: number
  ): Promise<void> {
    const packs = previous?.packs ?? []
    const isLeftOver = (name: string) => numberOf(name) === number && packNamePattern.test(name)
    const names = new Set(packs.map(({ name }) => name))
    const files = await archive.target.list('packs', (name) => names.has(name) || isLeftOver(name))
    const leftOver = [...files.keys().filter(isLeftOver)]
    if (packs.length + leftOver.length > packsMax) return
    const damaged = await archive.target.list('damaged')
    // A backup must open with the clean form of its key alone.
    const current = { ...archive, envelope: archive.envelope.forCleanKey() }
    /** Returns the index of a pack, or null if this backup cannot use the pack. */
    const read = async (pack: PackFile): Promise<PackIndex | null> => {
      job.signal.throwIfAborted()
      try {
        checkInput(!damaged.has(pack.name), 'a check has found damage')
        checkInput(files.has(pack.name), 'it is missing')
        checkInput(hasFile(files, pack.name, pack.bytes), 'its size has changed')
        const index = await readIndex(current, pack)
        return index.partitions === this.#partitions ? index : null
      } catch (thrown) {
        if (!(thrown instanceof DecodeError || thrown instanceof ArchivedFile)) throw thrown
        job.note(`packs/${pack.name} is not used again: ${thrown.message}`)
        return null
      }
    }
    const dropped = fragmentsAmong(packs)
    // Each leaf is live in one pack, so the order does not matter.
    await forEachAtOnce(packs.entries(), indexesAtOnce, async ([position, pack]) => {
      const index = dropped.has(pack) ? null : await read(pack)
      const isLive = (leaf: number) => previous?.packOfLeaf[leaf] === position + 1
      if (index !== null && liveShare(index, isLive) >= liveShareMin)
        this.#learn(pack, index, isLive)
    })
    for (const name of leftOver) {
      const bytes = files.get(name) ?? 0
      const index = await read({ name, bytes })
      if (index !== null) this.#learn({ name, bytes }, index, () => true)
    }
  }

  /** Takes a stored leaf into the backup if it has the sum `sums[position]`. An empty leaf needs no copy. */
  choose(partition: number, leaf: number, sums: LeafSums, position: number): boolean {
    if (sums.count(position) === 0) return true
    const at = partition * leavesPerPartition + leaf
    if (!this.#sums.isEqual(at, sums, position)) return false
    this.#isChosen[at] = 1
    this.rows += sums.count(position)
    return true
  }

  /** Adds the leaves of a pack that this run has written to the backup. */
  add(pack: PackFile, index: PackIndex): void {
    const number = this.#packs.push(pack)
    visitLeaves(index, (at, sums, position) => {
      assert(this.#isChosen[at] === 0, 'a backup has each leaf once')
      this.#packOfLeaf[at] = number
      this.#isChosen[at] = 1
      this.rows += sums.count(position)
    })
  }

  /** The chosen leaves and their packs. */
  toManifest(): Pick<BackupManifest, 'packs' | 'packOfLeaf' | 'rows'> {
    const packs: PackFile[] = []
    const renumbered = new Map<number, number>()
    const packOfLeaf = this.#packOfLeaf.map((number, at) => {
      const pack = this.#isChosen[at] === 1 ? this.#packs[number - 1] : undefined
      if (pack === undefined) return noPack
      // `push` returns the new length, which is the pack's number in the manifest.
      return renumbered.getOrInsertComputed(number, () => packs.push(pack))
    })
    return { packs, packOfLeaf, rows: this.rows }
  }

  #learn(pack: PackFile, index: PackIndex, isWanted: (at: number) => boolean): void {
    const number = this.#packs.push(pack)
    visitLeaves(index, (at, sums, position) => {
      if (!isWanted(at)) return
      this.#packOfLeaf[at] = number
      this.#sums.set(at, sums, position)
    })
  }
}

/**
 * Returns the packs of runs that added little, if there are too many such runs. It counts runs and not packs, because a
 * slow run writes only small packs and would have to send everything each time.
 */
function fragmentsAmong(packs: readonly PackFile[]): Set<PackFile> {
  const runs = [...Map.groupBy(packs, ({ name }) => numberOf(name)).values()]
  const small = runs.filter((run) => bytesOfPacks(run) < smallRunBytes)
  return new Set(small.length > smallRunsMax ? small.flat() : [])
}

function visitLeaves(
  index: PackIndex,
  visit: (at: number, sums: LeafSums, position: number) => void
) {
  for (const { partition, leaves, sums: bytes } of index.blocks) {
    const sums = LeafSums.fromBytes(bytes)
    leaves.forEach((leaf, position) => {
      visit(partition * leavesPerPartition + leaf, sums, position)
    })
  }
}

function liveShare(index: PackIndex, isLive: (at: number) => boolean): number {
  let [live, all] = [0, 0]
  visitLeaves(index, (at, sums, position) => {
    all += sums.count(position)
    if (isLive(at)) live += sums.count(position)
  })
  return live / all
}
