import { ByteWriter } from '../../core/bytes.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import type { Log } from '../../core/ports.ts'
import { checkpointRowKey, checkpointsRange, dirtyRange, dirtyRowKey } from '../rows/keys.ts'
import type { Store } from '../rows/store.ts'
import type { SystemRowChange } from '../rows/system-rows.ts'
import type { HashTrees } from './hash-trees.ts'
import { LeafSums, leafBytes } from './leaf-sums.ts'

const format = 1
/** A checkpoint has 20 KiB. */
const checkpointsPerBatch = 16

/**
 * Saves and loads the leaves of the hash trees, so that a start recounts only dirty leaves.
 *
 *   format 1 | fingerprint of the tree key 16 | leaf count 4 | leaves
 */
export class TreeCheckpoints {
  readonly #store: Store
  readonly #trees: HashTrees
  readonly #header: Buffer
  #lastWritten = -1

  constructor(store: Store, trees: HashTrees) {
    this.#store = store
    this.#trees = trees
    const fingerprint = trees.entryDigest(Buffer.from('the key of the hash trees'))
    const writer = new ByteWriter().uint8(format).bytes(fingerprint).uint32(leavesPerPartition)
    this.#header = writer.finish()
  }

  /** Loads the trees. Dirty leaves and partitions without a usable checkpoint become distrusted. */
  async load(log: Log): Promise<void> {
    const [store, trees, header] = [this.#store, this.#trees, this.#header]
    for await (const { key } of store.systemRowsIn(dirtyRange)) {
      const [partition, leaf] = [key.readUInt16BE(1), key.readUInt16BE(3)]
      if (partition < trees.partitions && leaf < leavesPerPartition) trees.of(partition).mark(leaf)
    }
    const missing = new Set(Array(trees.partitions).keys())
    let foreign = 0
    for await (const { key, content } of store.systemRowsIn(
      checkpointsRange,
      checkpointsPerBatch
    )) {
      const partition = key.readUInt16BE(1)
      const leaves = content?.subarray(header.length)
      const isOwn = content?.subarray(0, header.length).equals(header)
      if (isOwn && leaves?.length === leavesPerPartition * leafBytes) {
        if (missing.delete(partition)) this.#restore(partition, LeafSums.fromBytes(leaves))
      } else {
        if (content !== null) foreign++
        // No marks are written from now on, so the checkpoint would be stale if the old secret came back.
        void store.changeSystemRows([{ type: 'del', key }])
      }
    }
    const reason = 'the checkpoint was written with another cluster.secret or format'
    if (foreign > 0) log.warn({ partitions: foreign, reason }, 'rebuilding hash trees')
    for (const partition of missing) this.#restore(partition, null)
  }

  /** Writes the checkpoints of up to `countMax` changed partitions, round-robin. Resolves with these partitions once durable. */
  async write(
    which: 'all' | 'first' | 'later',
    countMax = Number.POSITIVE_INFINITY
  ): Promise<number[]> {
    const written: number[] = []
    const start = this.#lastWritten
    let durable = Promise.resolve()
    for (let i = 1; i <= this.#trees.partitions && written.length < countMax; i++) {
      const partition = (start + i) % this.#trees.partitions
      const kind = this.#trees.of(partition).hasCheckpoint ? 'later' : 'first'
      if ((which !== 'all' && which !== kind) || !this.#isWanted(partition)) continue
      durable = this.#write(partition)
      if (written.push(partition) % checkpointsPerBatch === 0) await durable
    }
    await durable
    return written
  }

  #restore(partition: number, leaves: LeafSums | null): void {
    const tree = this.#trees.of(partition)
    tree.hasCheckpoint = leaves !== null
    for (let leaf = 0; leaf < leavesPerPartition; leaf++) {
      if (leaves !== null) tree.replace(leaf, leaves, leaf)
      if (leaves !== null && !tree.dirty.has(leaf)) continue
      tree.distrusted.set(leaf, true)
      tree.unconfirmed.set(leaf, !this.#store.isNew)
    }
    if (tree.distrusted.size > 0) this.#trees.onDistrust(partition)
  }

  /** The next start believes a checkpoint, so the partition must have no doubtful leaf and no damaged row. */
  #isWanted(partition: number): boolean {
    const { marks, hasCheckpoint, keys, unconfirmed, distrusted } = this.#trees.of(partition)
    const hasChanged = marks.size > 0 || (!hasCheckpoint && keys > 0)
    if (!hasChanged || unconfirmed.size > 0 || distrusted.size > 0) return false
    return !this.#store.hasDamage(this.#trees.rangeOf(partition, 0, leavesPerPartition))
  }

  #write(partition: number): Promise<void> {
    const tree = this.#trees.of(partition)
    const content = Buffer.concat([this.#header, tree.leaves.toBytes()])
    const changes: SystemRowChange[] = [{ type: 'put', key: checkpointRowKey(partition), content }]
    for (const leaf of tree.marks) changes.push({ type: 'del', key: dirtyRowKey(partition, leaf) })
    tree.marks.clear()
    tree.dirty.setAll(false)
    tree.hasCheckpoint = true
    this.#lastWritten = partition
    return this.#store.changeSystemRows(changes)
  }
}
