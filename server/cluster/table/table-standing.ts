import type { Layout } from '../../../ring/layout.ts'
import type { Ring } from '../../../ring/ring.ts'
import { isHostMajority } from '../../../ring/table-quorums.ts'
import type { Store } from '../../../storage/rows/store.ts'
import type { GossipedTable } from './gossiped-table.ts'

interface Cluster {
  readonly id: string | null
  readonly ring: Ring
  readonly metadata: { readonly layouts: readonly Layout[] }
  readonly table: GossipedTable
  onChange(listener: () => void): void
}

/** `outdated`: the directory is a copy, or has lost writes. `emptied`: it was empty. The empty string means no loss. */
type TableLoss = '' | 'outdated' | 'emptied'

const standingRow = 'table-standing'

/**
 * Tells whether this node's table is whole, which means that it has every record that the node has ever confirmed. Until
 * then the node serves no key, and counts in no quorum of the table. Without this:
 *
 * 1. A and B make a bucket consistent and grant a lock, while C is down.
 * 2. A goes down, B loses its disk, and C returns.
 * 3. B and C take the bucket for a plain one, and grant the lock again.
 */
export class TableStanding {
  readonly #selfId: string
  readonly #cluster: Cluster
  /** The peers whose tables this process has fetched, each with its own loss. */
  readonly #sources = new Map<string, string>()
  #store: Store | null = null
  #loss: TableLoss = ''
  #hadLoss = false
  /** The node that this empty one has allowed to found a cluster. */
  #founder = ''
  /** This process has made up for a loss, which further evidence does not undo. */
  #isTrusted = false

  constructor(selfId: string, cluster: Cluster) {
    this.#selfId = selfId
    this.#cluster = cluster
    cluster.onChange(() => this.#reconsider())
  }

  get loss(): TableLoss {
    return this.#loss
  }

  /** Whether the rows have yet to recover from a loss, which takes longer than for the table. A restart keeps it. */
  get hadLoss(): boolean {
    return this.#hadLoss
  }

  get isWhole(): boolean {
    return this.#loss === ''
  }

  /** Says what a node waits for whose table is not whole, and what to do. */
  get notice(): string {
    const awaited = this.#cluster.ring.memberIds.filter((id) => this.#lossOf(id) === undefined)
    const state = this.#loss === 'emptied' ? 'was empty' : 'is a copy or has lost data'
    const advice =
      awaited.length > 0
        ? `bring back ${awaited.join(', ')}, or accept a loss with \`anneal recover\``
        : 'a majority has lost its disks, so restore them, or accept the loss with `anneal recover`'
    return `the data directory ${state}, and the node needs the types of the buckets from a majority of the other members: ${advice}`
  }

  /** Call it once, before the node listens. A loss is stored, so a restart does not end the wait. */
  load(store: Store): void {
    this.#store = store
    const [loss = '', founder = '', rows = ''] =
      store.readMeta(standingRow)?.toString().split(' ') ?? []
    if (loss === 'emptied' || loss === 'outdated') this.#loss = loss
    this.#founder = founder
    this.#hadLoss = rows === 'lacking'
    if (this.#cluster.id === null) this.#set('emptied')
    this.#reconsider()
  }

  /** Notes that this directory is older than the cluster that `founder` is about to found, and so has lost nothing of it. */
  async noteFounding(founder: string): Promise<void> {
    await this.#save(this.#loss, founder)
  }

  /** Notes evidence that this directory has gone back. */
  noteOutdated(): void {
    this.#founder = ''
    if (this.isWhole && !this.#isTrusted) this.#set('outdated')
    this.#reconsider()
  }

  /** Notes that this node has merged all records of a peer. */
  noteFetched(peer: string, loss: string): void {
    this.#sources.set(peer, loss)
    this.#reconsider()
  }

  /** Notes that this node has lost rows. */
  noteLostRows(): void {
    if (this.#hadLoss) return
    this.#hadLoss = true
    this.#save(this.#loss, this.#founder).catch(() => {})
  }

  /** Notes that every partition has been equal with its other replicas since the loss of rows. */
  noteRowsRepaired(): void {
    if (!this.#hadLoss) return
    this.#hadLoss = false
    this.#save(this.#loss, this.#founder).catch(() => {})
  }

  /** Declares the present records complete. */
  trust(): void {
    this.#hadLoss ||= !this.isWhole && this.#cluster.id !== null
    this.#isTrusted = true
    this.#cluster.table.noteCaughtUp()
    this.#set('')
  }

  #reconsider(): void {
    const { id: clusterId, ring, metadata } = this.#cluster
    if (this.isWhole || clusterId === null) return
    const founding = `${this.#founder}/${clusterId}`
    if (metadata.layouts.some(({ id }) => id === founding)) return this.#set('')
    // The oldest layout in force has had a part in every decision, or has been handed it.
    const [oldest] = ring.inForce
    const isMajority = (passes: (id: string) => boolean) =>
      oldest === undefined || isHostMajority(ring, oldest, passes)
    const mayLackDecision = isMajority((id) => this.#lossOf(id) !== '')
    // If all directories are copies, no table is whole, and together they hold all that is left.
    const hasAllThatIsLeft =
      ring.memberIds.every((id) => this.#lossOf(id) !== undefined) &&
      !isMajority((id) => this.#lossOf(id) === 'emptied')
    if (!mayLackDecision || hasAllThatIsLeft) this.trust()
  }

  /** Undefined for a peer whose table this node has not fetched. */
  #lossOf(id: string): string | undefined {
    return id === this.#selfId ? this.#loss : this.#sources.get(id)
  }

  #set(loss: TableLoss): void {
    // The store reports its own failure, which stops the node.
    if (loss !== this.#loss) this.#save(loss, '').catch(() => {})
  }

  async #save(loss: TableLoss, founder: string): Promise<void> {
    this.#loss = loss
    this.#founder = founder
    const rows = this.#hadLoss ? 'lacking' : ''
    await this.#store?.writeMeta(standingRow, Buffer.from(`${loss} ${founder} ${rows}`))
  }
}
