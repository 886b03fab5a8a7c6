import type { Log } from '../../core/ports.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { ClusterState } from './cluster-state.ts'

const markRow = 'directory-mark'
export const restoredNotice =
  'the data directory was copied or restored: this node uses its peers once one has connected to it. If none does, check that node.advertisePeer leads to this node'

/**
 * Tells a restored data directory from a restart. The node's address is the same in both cases.
 *
 * The directory records its mark, a value that stays the same when the directory is moved or mounted elsewhere and
 * changes when its files are copied.
 */
export class DataDirectory {
  /** The files were copied since this node last recorded the directory as its own. */
  isCopy = false
  readonly #store: Store
  /** Empty if the file system gives none. */
  readonly #mark: string
  #isUnconfirmed = false

  constructor(store: Store, mark: string) {
    this.#store = store
    this.#mark = mark
  }

  /**
   * The directory is a restore, or a copy elsewhere that advertises the address of its original. The node uses no peer
   * until one has dialed it, which shows that its address leads here.
   */
  get isUnconfirmed(): boolean {
    return this.#isUnconfirmed
  }

  /** Compares the mark with the recorded one. Call it once, before the node listens. */
  async recognize(cluster: ClusterState, log: Log): Promise<void> {
    const recorded = this.#store.readMeta(markRow)?.toString()
    if (recorded === this.#mark) return
    this.isCopy = recorded !== undefined && this.#mark !== ''
    const isAlone = cluster.others.length === 0
    this.#isUnconfirmed = this.isCopy && !isAlone
    if (this.#isUnconfirmed) {
      const { id } = cluster
      // A node that has been separated from its cluster cannot be taken for its original any more.
      cluster.onChange(() => {
        if (this.#isUnconfirmed && cluster.id !== id) void this.confirm()
      })
      return log.info({}, restoredNotice)
    }
    // A cluster of one has no peer that could refuse the copy, and both may grow later.
    if (this.isCopy && cluster.hasOtherAddress) cluster.separate()
    await this.confirm()
  }

  /** Records this directory as the node's own. */
  async confirm(): Promise<void> {
    this.#isUnconfirmed = false
    try {
      await this.#store.writeMeta(markRow, Buffer.from(this.#mark))
    } catch {
      // The store reports its own failure, which stops the node.
    }
  }
}
