import type { Metadata, NodeId, NodeIds, Quorum, View } from './layouts.ts'
import {
  type Counters,
  type Interval,
  noCounters,
  type Version,
  type Versions
} from './versions.ts'

export interface Hint {
  /** Null if the hint goes to a majority of the replicas. */
  readonly target: NodeId | null
  readonly versions: Versions
  /** It was a leftover row. Reports have passed such rows already, and cannot go back. */
  readonly isHandover: boolean
}

/** What survives a restart. The values are immutable, so a shallow copy is a backup. */
export interface Disk {
  metadata: Metadata
  row: Versions
  /** The interval of this node's writes to the row. */
  interval: Interval | null
  hints: readonly Hint[]
  isFilled: boolean
  watermark: Counters
  floor: Counters
  /** The tables that this node has proven with each peer. */
  proofs: ReadonlyMap<NodeId, Counters>
}

export interface Write {
  readonly version: Version
  readonly quorum: Quorum
  /** The row that the version was merged into. */
  object: Versions
  /** The view in which the answers were given. */
  view: View
  answers: NodeIds
  /** The replicas for which a fallback has taken a hint. */
  hinted: NodeIds
}

export interface Read {
  readonly quorum: Quorum
  view: View
  readonly answers: Map<NodeId, Pick<Disk, 'row' | 'watermark'>>
  readonly check: (result: Versions) => void
}

export const unfilled = {
  isFilled: false,
  watermark: noCounters,
  floor: noCounters,
  proofs: new Map()
} satisfies Partial<Disk>

export function emptyDisk(metadata: Metadata): Disk {
  return { metadata, row: [], interval: null, hints: [], ...unfilled }
}

export class Node {
  readonly id: NodeId
  disk: Disk
  backup: Disk | null = null
  view: View
  isUp = true
  /** The node never returns, whether or not the operator has declared it dead. */
  isDead = false
  incarnation: number
  readonly endedIncarnations: number[] = []
  counter = 0
  readonly writes = new Set<Write>()
  readonly reads = new Set<Read>()
  /** The replicas that have confirmed a leftover row or a hint in the present epoch. */
  readonly confirmed = new Map<Versions | Hint, NodeIds>()

  constructor(id: NodeId, metadata: Metadata, view: View) {
    this.id = id
    this.incarnation = id
    this.view = view
    this.disk = { ...emptyDisk(metadata), isFilled: this.isHolder }
  }

  /** A replica of a layout in force. */
  get isReplica(): boolean {
    return this.view.replicas.includes(this.id)
  }

  /** A replica, or a pending one. A row on any other node is a leftover. */
  get isHolder(): boolean {
    return this.view.holders.includes(this.id)
  }

  setRow(row: Versions): void {
    this.disk.row = row
    if (row.length === 0) this.disk.interval = null
  }

  addHint(target: NodeId | null, versions: Versions, isHandover = false): void {
    this.disk.hints = [...this.disk.hints, { target, versions, isHandover }]
  }

  toString(): string {
    return `n${this.id}`
  }
}
