import { toHex } from '../../core/bytes.ts'
import { hash128 } from '../../core/hash.ts'
import type { Log } from '../../core/ports.ts'
import { metaRowKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { ClusterMetadata } from './cluster-metadata.ts'
import { metadataKey, metadataRow, readMetadataRow } from './cluster-rows.ts'

/** Where a node runs. Empty strings stand for unknown or unset. */
interface Placement {
  readonly nodeId: string
  readonly peerAddress: string
  /** Stays the same when a directory is moved or mounted elsewhere, and changes in a copy. */
  readonly directoryMark: string
  readonly movedFrom: string
}

const markRow = 'directory-mark'
const peerMarksRow = 'peer-directory-marks'
const originalKey = metaRowKey('cluster-document-of-original')
const marksPerPeer = 16
export const restoredNotice =
  'the data directory was restored: this node uses its peers once one has dialed it. If they last saw it at another address, start it once with node.movedFrom set to that address'

/**
 * Keeps a copy of a data directory from replacing its node. Otherwise, while the original
 * restarts, the peers would take the copy for the moved node and then refuse the original. See
 * docs/decisions/0021-copies.md.
 */
export class DataDirectory {
  readonly placement: Placement
  /**
   * The directory is a copy with the node's old address: a restore, or a copy elsewhere with the
   * same `node.advertisePeer`. The node uses no peer until one reaches it at that address.
   */
  isUnconfirmed = false
  readonly #store: Store
  /** In a copy, the metadata of the cluster that it was copied from. */
  #original: ClusterMetadata | null
  /** By node id, the directories that the peer has run on, the current one first. */
  readonly #peerMarks: Map<string, string[]>

  constructor(store: Store, placement: Placement) {
    this.#store = store
    this.placement = placement
    this.#original = readMetadataRow(store, originalKey)
    this.#peerMarks = new Map(JSON.parse(store.readMeta(peerMarksRow)?.toString() ?? '[]'))
  }

  /** Returns the metadata to start with. A copy at a new address gets a cluster id of its own. */
  async recognize(
    stored: ClusterMetadata,
    copiedFrom: string | null,
    log: Log
  ): Promise<ClusterMetadata> {
    const { directoryMark, peerAddress, movedFrom } = this.placement
    const original = this.#original
    if (original !== null && this.#addressIn(original) === movedFrom) {
      return this.#switchTo(original, null)
    }
    const knownMark = this.#store.readMeta(markRow)?.toString()
    const before = this.#addressIn(stored)
    const hasMoved = before !== undefined && before !== peerAddress && before !== movedFrom
    const isOtherDirectory = knownMark !== undefined && ![knownMark, ''].includes(directoryMark)
    const isCopy = hasMoved && (isOtherDirectory || before === copiedFrom)
    if (isCopy && stored.id !== null) {
      // All copies of one cluster derive the same id, so they form a cluster together.
      const copy = { ...stored, id: toHex(hash128(Buffer.from(`copy of ${stored.id}`))) }
      // A copy that returns to the address of its original can still become that original.
      await this.#switchTo(copy, this.#addressIn(original) === peerAddress ? original : stored)
      log.warn({ original: before, cluster: copy.id }, this.copyNotice ?? '')
      return copy
    }
    this.isUnconfirmed = isOtherDirectory && before === peerAddress && stored.members.size > 1
    if (this.isUnconfirmed) log.info({ address: peerAddress }, restoredNotice)
    if (knownMark !== directoryMark && !this.isUnconfirmed) await this.confirm()
    return stored
  }

  /**
   * The placement for a greeting. A restored directory names the address at which it last ran, so peers refuse it if the
   * node has moved since.
   */
  get greeted(): Placement {
    const { placement } = this
    const isImplied = this.isUnconfirmed && placement.movedFrom === ''
    return isImplied ? { ...placement, movedFrom: placement.peerAddress } : placement
  }

  /** Records this directory as the node's own. */
  confirm(): Promise<void> {
    this.isUnconfirmed = false
    return this.#write(markRow, this.placement.directoryMark)
  }

  /** Advice for the operator of a copy; null if this directory is not one. */
  get copyNotice(): string | null {
    const address = this.#addressIn(this.#original)
    if (address === undefined) return null
    return `the data directory is a copy of node ${this.placement.nodeId} at ${address}, so the original cluster refuses this node. If the node was moved or restored here, make sure that the original stays down, and start this one once with node.movedFrom=${address}`
  }

  /** Whether this directory is a copy, and the peer has an address of the original cluster. */
  isOriginalMember({ peerAddress }: Placement): boolean {
    return this.#original?.members.values().some(({ peer }) => peer === peerAddress) === true
  }

  rememberPeer({ nodeId, directoryMark }: Placement): void {
    const marks = this.#peerMarks.get(nodeId) ?? []
    if (directoryMark === '' || directoryMark === marks[0]) return
    this.#peerMarks.set(nodeId, [directoryMark, ...marks].slice(0, marksPerPeer))
    void this.#write(peerMarksRow, JSON.stringify([...this.#peerMarks]))
  }

  /**
   * Returns why a member may not move away from `address` with this directory, or null. A directory
   * cannot know that a restore or a move has superseded it, but the peers do.
   */
  outdatedReason(peer: Placement, address = peer.peerAddress): string | null {
    const { nodeId, peerAddress, directoryMark, movedFrom } = peer
    const [current = directoryMark, ...former] = this.#peerMarks.get(nodeId) ?? []
    if (address === peerAddress || address === movedFrom || directoryMark === current) return null
    if (!former.includes(directoryMark) && movedFrom === '') return null
    return `node ${nodeId} at ${peerAddress} has an outdated data directory: the node has since run on another one at ${address}. To replace that node, start this one once with node.movedFrom=${address}`
  }

  #addressIn(metadata: ClusterMetadata | null): string | undefined {
    return metadata?.members.get(this.placement.nodeId)?.peer
  }

  async #write(row: string, text: string): Promise<void> {
    try {
      await this.#store.writeMeta(row, Buffer.from(text))
    } catch {
      // The store reports its own failure, which stops the node.
    }
  }

  /** Writes one batch: a half-recorded copy would be taken for a copy of itself. */
  async #switchTo(metadata: ClusterMetadata, original: ClusterMetadata | null) {
    this.#original = original
    this.#peerMarks.clear()
    await this.#store.changeSystemRows([
      { type: 'put', key: metaRowKey(markRow), content: Buffer.from(this.placement.directoryMark) },
      { type: 'del', key: metaRowKey(peerMarksRow) },
      metadataRow(metadataKey, metadata),
      original === null ? { type: 'del', key: originalKey } : metadataRow(originalKey, original)
    ])
    return metadata
  }
}
