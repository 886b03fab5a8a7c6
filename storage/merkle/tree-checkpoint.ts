import { assert } from '../../core/assert.ts'
import { ByteWriter } from '../../core/bytes.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import type { Log } from '../../core/ports.ts'
import { allPartitions } from '../../ring/ring.ts'
import { checkpointRowKey, checkpointsRange, dirtyRange, dirtyRowKey } from '../rows/keys.ts'
import type { Store } from '../rows/store.ts'
import { deletionsOf, type SystemRowChange } from '../rows/system-rows.ts'
import { LeafSums, leafBytes } from './leaf-sums.ts'
import type { MerkleTree } from './merkle-tree.ts'
import type { MerkleTrees } from './merkle-trees.ts'
import { type JournalEntry, recordNumberBytes } from './tree-journal.ts'

interface Checkpoint {
  /** The first record of the journal that the leaves may lack. */
  readonly nextRecord: number
  readonly leaves: Buffer
}

const format = 2
/** A checkpoint has 20 KiB. */
const checkpointsPerBatch = 16

/**
 * Saves and loads the leaves of the Merkle trees. With the journal, they spare a start from reading the rows.
 *
 *   format 1 | fingerprint of the tree key 16 | leaf count 4 | number of the next journal record 6 | leaves
 */
export class TreeCheckpoints {
  readonly #store: Store
  readonly #trees: MerkleTrees
  readonly #header: Buffer

  constructor(store: Store, trees: MerkleTrees) {
    this.#store = store
    this.#trees = trees
    // This text is part of the disk format.
    const fingerprint = trees.entryDigest(Buffer.from('the key of the hash trees'))
    const writer = new ByteWriter().uint8(format).bytes(fingerprint).uint32(leavesPerPartition)
    this.#header = writer.finish()
  }

  /** Loads the trees. Dirty leaves and partitions without a usable checkpoint become distrusted. */
  async load(log: Log): Promise<void> {
    const [store, trees] = [this.#store, this.#trees]
    for await (const { key } of store.systemRowsIn(dirtyRange)) {
      const [partition, leaf] = [key.readUInt16BE(1), key.readUInt16BE(3)]
      if (partition < trees.partitions && leaf < leavesPerPartition)
        trees.of(partition).dirty.add(leaf)
    }
    const { checkpoints, unusable } = await this.#read(log)
    const apply = ({ number, partition, leaf, sums }: JournalEntry) => {
      const checkpoint = checkpoints.get(partition)
      if (checkpoint === undefined || number < checkpoint.nextRecord) return
      checkpoint.leaves.set(sums, leaf * leafBytes)
      trees.of(partition).isInJournal = true
    }
    const nextMin = checkpoints.values().reduce((most, one) => Math.max(most, one.nextRecord), 0)
    const emptying = await trees.journal.replay(store, nextMin, apply)
    if (emptying !== null) {
      const reason = 'a batch of writes is missing, after a power cut or damage to the disk'
      log.warn({ partitions: checkpoints.size, reason }, 'rebuilding Merkle trees')
      unusable.push(...checkpoints.keys().map(checkpointRowKey))
      checkpoints.clear()
    }
    for (const partition of allPartitions(trees)) {
      this.#restore(partition, checkpoints.get(partition))
    }
    // The journal omits these partitions from now on, so a checkpoint would be stale if it became usable again.
    const changes = deletionsOf(unusable).concat(emptying ?? [])
    if (changes.length > 0) void store.changeSystemRows(changes)
  }

  /** Checkpoints every changed partition, and truncates the journal. Resolves with these partitions once durable. */
  writeAll(): Promise<number[]> {
    return this.#trees.journal.truncateAfter(this.#store, () =>
      this.#writeEach(({ isInJournal }) => isInJournal)
    )
  }

  /** Checkpoints only the partitions that the next start would otherwise recount, wholly or in part. */
  writeRecounted(): Promise<number[]> {
    return this.#writeEach(() => false)
  }

  /**
   * Stages the first checkpoint of a partition, if it has none and is beyond doubt. Call it before a tombstone is collected. After a
   * restart without a checkpoint, this replica could not tell a collected row from a lost one, and two old disks would outvote it.
   */
  writeFirst(partition: number): void {
    if (!this.#trees.of(partition).hasCheckpoint && this.#isBeyondDoubt(partition))
      void this.#write(partition, true)
  }

  async #writeEach(isWanted: (tree: MerkleTree) => boolean) {
    const written: number[] = []
    let durable = Promise.resolve()
    for (const partition of allPartitions(this.#trees)) {
      const tree = this.#trees.of(partition)
      // A partition that is proven to be empty needs its checkpoint too, as the evidence that it has lost no row.
      const needsRecount = tree.hasCheckpoint ? tree.dirty.size > 0 : tree.keys > 0 || tree.isProven
      const endsRecount = needsRecount && this.#isBeyondDoubt(partition)
      if (!endsRecount && !isWanted(tree)) continue
      durable = this.#write(partition, endsRecount)
      if (written.push(partition) % checkpointsPerBatch === 0) await durable
    }
    await durable
    return written
  }

  async #read(log: Log) {
    const header = this.#header
    const checkpoints = new Map<number, Checkpoint>()
    const unusable: Buffer[] = []
    const leavesOffset = header.length + recordNumberBytes
    let foreign = 0
    const rows = this.#store.systemRowsIn(checkpointsRange, { limit: checkpointsPerBatch })
    for await (const { key, content } of rows) {
      const isOwn = content?.subarray(0, header.length).equals(header)
      if (isOwn && content?.length === leavesOffset + leavesPerPartition * leafBytes) {
        const nextRecord = content.readUIntBE(header.length, recordNumberBytes)
        const leaves = Buffer.from(content.subarray(leavesOffset))
        checkpoints.set(key.readUInt16BE(1), { nextRecord, leaves })
      } else {
        if (content !== null) foreign++
        unusable.push(key)
      }
    }
    const reason = 'the checkpoint was written with another cluster.secret or format'
    if (foreign > 0) log.warn({ partitions: foreign, reason }, 'rebuilding Merkle trees')
    return { checkpoints, unusable }
  }

  #restore(partition: number, checkpoint: Checkpoint | undefined): void {
    const tree = this.#trees.of(partition)
    const leaves = checkpoint === undefined ? null : LeafSums.fromBytes(checkpoint.leaves)
    tree.hasCheckpoint = leaves !== null
    tree.isInJournal &&= tree.hasCheckpoint
    for (let leaf = 0; leaf < leavesPerPartition; leaf++) {
      if (leaves !== null) tree.replace(leaf, leaves, leaf)
      if (leaves !== null && !tree.dirty.has(leaf)) continue
      tree.distrusted.add(leaf)
      if (!this.#store.isNew) tree.unconfirmed.add(leaf)
    }
    if (tree.distrusted.size === 0) return
    if (!this.#store.isNew) this.#trees.doubt(partition)
    this.#trees.requestRecount(partition)
  }

  /** Whether the next start may believe every leaf of the partition. */
  #isBeyondDoubt(partition: number): boolean {
    const { unconfirmed, distrusted } = this.#trees.of(partition)
    if (unconfirmed.size > 0 || distrusted.size > 0) return false
    return !this.#store.hasDamage(this.#trees.rangeOf(partition, 0, leavesPerPartition))
  }

  #write(partition: number, deletesMarks: boolean): Promise<void> {
    const tree = this.#trees.of(partition)
    const recountsDistrusted = tree.hasCheckpoint && !deletesMarks
    assert(
      tree.distrusted.size === 0 || recountsDistrusted,
      'a start recounts every distrusted leaf'
    )
    const head = new ByteWriter().bytes(this.#header).uint48(this.#trees.journal.next)
    const content = head.bytes(tree.leaves.toBytes()).finish()
    const changes: SystemRowChange[] = [{ type: 'put', key: checkpointRowKey(partition), content }]
    if (deletesMarks) {
      for (const leaf of tree.dirty)
        changes.push({ type: 'del', key: dirtyRowKey(partition, leaf) })
      tree.dirty.clear()
    }
    tree.hasCheckpoint = true
    tree.isInJournal = false
    return this.#store.changeSystemRows(changes)
  }
}
