import type { Operation } from '../../simulator/consistent/linearizability.ts'
import { type Disk, emptyDisk, joinVectors, type Key, type Rows, type Version } from './disk.ts'

export interface Term {
  readonly ballot: number
  isPreparing: boolean
  isCatchingUp: boolean
  writes: number
  /** The keys with a round in flight. */
  readonly busy: Set<Key>
  /** The version that the term has last chosen for each key, unless it has forgotten it (rule 16). */
  readonly chosen: Map<Key, Version>
}

/** The memory of one process. A crash loses it. */
export class Process {
  readonly incarnation: number
  readonly startedAt: number
  /** The counters of its last version, of its last synced version, and of those whose `accept` is in flight. */
  counter = 0
  syncedCounter = 0
  readonly inFlight = new Set<number>()
  /** The rows that a crash leaves, if the proposer has staged others since. */
  syncedRows: Rows | null = null
  hasStartCounter = false
  votes = false
  /** The absent replicas, once an operator has accepted the loss of their writes (rule 15). */
  givenUp: readonly Node[] | null = null
  isJoining = false
  isMoving = false
  term: Term | null = null
  queues: Record<Key, Operation[]> = { k: [], l: [] }

  constructor(incarnation: number, startedAt: number) {
    this.incarnation = incarnation
    this.startedAt = startedAt
  }
}

export class Node {
  readonly id: number
  readonly name: string
  /** How far its estimate of the cluster's time is ahead. */
  skew: number
  /** How far its clocks have leapt beside that. The voters of a read outvote the leap, so only a round without a read sees it. */
  leap = 0
  disk: Disk = { ...emptyDisk }
  isUp = false
  process = new Process(-1, 0)
  /** Changes whenever the node stops voting. Work that began under another tenure is void. */
  tenure = 0
  /** Changes whenever the disk loses its proofs. */
  losses = 0
  /** The protocol never reads these two. They keep the faults of a life within what is promised. */
  fault: 'none' | 'row' | 'snapshot' | 'disk' = 'none'
  isGone = false

  constructor(id: number, skew: number) {
    this.id = id
    this.name = 'ABCDEFGH'.charAt(id)
    this.skew = skew
  }

  sync(): void {
    this.process.syncedRows = null
    this.process.syncedCounter = this.process.counter
  }

  /** Returns the disk as a power cut would leave it. */
  snapshot(): Disk {
    return { ...this.disk, rows: this.process.syncedRows ?? this.disk.rows }
  }

  crash(): void {
    this.disk = this.snapshot()
    this.process.syncedRows = null
    this.isUp = false
    this.stopVoting()
  }

  stopVoting(): void {
    this.tenure++
    this.process.votes = false
    this.process.term = null
  }

  raiseStartCounter(): void {
    const own = Array<number>(this.id)
      .fill(0)
      .concat(++this.disk.start)
    this.disk.starts = joinVectors(this.disk.starts, own)
    this.process.hasStartCounter = true
  }
}
