import { type Confirmation, overlaps, type ReadQuorum } from './quorum-overlap.ts'

/** Identifies a write within a life. The written value contains it. */
export type WriteId = number

/** A write as its client knows it. */
export interface WriteRecord {
  readonly id: WriteId
  readonly kind: 'put' | 'delete'
  /** All writes that the client had seen, directly or transitively. Empty once a put has become a blind write. */
  seen: ReadonlySet<WriteId>
  /** A delete without a context supersedes every version on the coordinator. */
  readonly takesAll: boolean
  readonly invokedMs: number
  /** Absent if the write never expires. */
  readonly ttlMs?: number
  readonly node: string
  /** Starts with the write's own acknowledgement. Empty if the outcome is unknown. */
  readonly confirmations: Confirmation[]
  /** When the write failed or the client timed out, otherwise null. */
  givenUpMs: number | null
  /** The coordinating node and its process generation, or null if uncertain. */
  coordinator: string | null
}

/** An entry of a key's timeline in failure reports. */
export interface KeyEvent {
  readonly atMs: number
  readonly text: string
}

export interface ReadObservation extends ReadQuorum {
  readonly node: string
  readonly invokedMs: number
  /** The writes that the read returned. */
  readonly shown: readonly WriteId[]
}

/**
 * The true causal history of one key: the writes that each writer had seen. It is the oracle against which version
 * vectors are checked.
 */
export class KeyHistory {
  readonly name: string
  readonly events: KeyEvent[] = []
  /** If one node has lost data, when it last did. That loss excuses nothing about later writes. */
  lastLossMs = () => Number.POSITIVE_INFINITY
  readonly #mode: 'siblings' | 'lww'
  readonly #nowMs: () => number
  readonly #toleranceMs: number
  readonly #restored = new Set<WriteId>()
  readonly #writes = new Map<WriteId, WriteRecord>()
  readonly #closures = new WeakMap<readonly WriteId[], ReadonlySet<WriteId>>()

  /** `nowMs` is the true time. Expiry and the winner under last-write-wins may differ from it by `toleranceMs`. */
  constructor(
    name: string,
    mode: 'siblings' | 'lww',
    nowMs: () => number = () => 0,
    toleranceMs = Number.POSITIVE_INFINITY
  ) {
    this.name = name
    this.#mode = mode
    this.#nowMs = nowMs
    this.#toleranceMs = toleranceMs
  }

  get writes(): Iterable<WriteRecord> {
    return this.#writes.values()
  }

  note(atMs: number, text: string): void {
    this.events.push({ atMs, text })
  }

  begin(record: WriteRecord): void {
    this.#writes.set(record.id, record)
    const what = record.takesAll ? 'delete all' : record.kind
    const expiry = record.ttlMs === undefined ? '' : ', which expires'
    this.note(
      record.invokedMs,
      `${record.node}: ${what} ${record.id}${expiry}, having seen ${list(record.seen)}`
    )
  }

  /** Records that a put is repeated without its context. The writes that its client had seen must then stay. */
  makeBlind(record: WriteRecord): void {
    record.seen = new Set()
    this.#writes.set(record.id, record)
    this.note(this.#nowMs(), `${record.node}: ${record.id} becomes a blind write`)
  }

  acknowledge(record: WriteRecord, confirmation: Confirmation): void {
    const { atMs, replicas, copies } = confirmation
    record.confirmations.push(confirmation)
    const others = copies > replicas ? `, hinted for ${copies - replicas} more` : ''
    this.note(atMs, `${record.node}: ${record.id} acknowledged by ${replicas}${others}`)
  }

  /**
   * Extends a confirmation to the coordinator's earlier acknowledged writes, because a coordinator replicates its whole
   * row.
   */
  confirmEarlierWrites(record: WriteRecord, confirmation: Confirmation): void {
    for (const earlier of this.#writes.values()) {
      const [first] = earlier.confirmations
      if (earlier.coordinator === null || earlier.coordinator !== record.coordinator) continue
      // The record's own confirmation covers the writes that it supersedes.
      if (record.seen.has(earlier.id)) continue
      if (earlier !== record && first !== undefined && first.atMs < record.invokedMs) {
        earlier.confirmations.push(confirmation)
      }
    }
  }

  fail(record: WriteRecord, atMs: number, code: string): void {
    record.givenUpMs = atMs
    this.note(atMs, `${record.node}: ${record.id} failed, ${code}`)
  }

  /**
   * Forgets a delete that was refused because of a later value, so that it excuses no loss. Returns the violations: only
   * last-write-wins refuses so, and only if the client has missed a put.
   */
  refuse(record: WriteRecord, atMs: number): string[] {
    this.#writes.delete(record.id)
    this.note(atMs, `${record.node}: ${record.id} was refused`)
    const isMissed = ({ id, kind }: WriteRecord) => kind === 'put' && !record.seen.has(id)
    const mayRefuse = this.#mode === 'lww' && record.kind === 'delete' && !record.takesAll
    if (mayRefuse && this.#writes.values().some(isMissed)) return []
    return [`refused ${record.kind} ${record.id} without a reason`]
  }

  givenUpMs(id: WriteId): number | null {
    return this.#writes.get(id)?.givenUpMs ?? null
  }

  /** Records that a quarantined value was restored with a quorum. Its former successors have not seen the new write. */
  restore(id: WriteId, confirmation: Confirmation): void {
    this.note(confirmation.atMs, `${id} is restored`)
    this.#restored.add(id)
    for (const [later, write] of this.#writes) {
      const seen = new Set(write.seen)
      if (seen.delete(id)) this.#writes.set(later, { ...write, seen })
    }
    const restored = this.#writes.get(id)
    if (restored === undefined) return
    restored.confirmations.push(confirmation)
    restored.givenUpMs = null
  }

  /** Returns these writes and all their causal predecessors. */
  closure(shown: Iterable<WriteId>): Set<WriteId> {
    const seen = new Set<WriteId>()
    for (const id of shown) {
      seen.add(id)
      for (const earlier of this.#writes.get(id)?.seen ?? []) seen.add(earlier)
    }
    return seen
  }

  /**
   * Returns the violations in a read. `n` is the replication factor plus the number of nodes that lost acknowledged
   * data.
   */
  judge(read: ReadObservation, n: number): string[] {
    return [
      ...this.#phantomWrites(read),
      ...this.#overwrittenBeside(read),
      ...this.#missing(read, n),
      ...this.#outlived(read),
      ...this.#resurrected(read, n)
    ]
  }

  /** Returns the violations in a listing, which must include a key exactly if a read could find it. */
  judgeListing(isNamed: boolean, read: Omit<ReadObservation, 'shown'>, n: number): string[] {
    const observed = { ...read, shown: [] }
    if (!isNamed) return this.#missing(observed, n)
    const met = this.#mustHaveSeen(observed, n)
    const mayBeShown = ({ id, kind }: WriteRecord) =>
      kind === 'put' &&
      !this.#hasExpired(id, read.invokedMs) &&
      !met.some((write) => this.#supersedes(write, id))
    return [...this.#writes.values()].some(mayBeShown) ? [] : ['is listed but has no value']
  }

  /**
   * Checks the final state: every acknowledged write is present or superseded, provided more replicas acknowledged it
   * than lost data.
   */
  judgeEnd(shown: readonly WriteId[], copiesLost: number): string[] {
    const replicas = Number.MAX_SAFE_INTEGER
    const invokedMs = Number.POSITIVE_INFINITY
    const read = { node: 'all', invokedMs, shown, replicas, copiesMax: replicas }
    return this.judge(read, replicas + copiesLost)
  }

  /** Whether the write may have expired. */
  mayBeExpired(id: WriteId): boolean {
    const write = this.#writes.get(id)
    return write !== undefined && this.#mayBeExpired(write)
  }

  /** Whether the write may have been superseded or has expired. */
  mayBeOverwritten(id: WriteId): boolean {
    if (this.#mode === 'lww' || this.mayBeExpired(id)) return true
    const write = this.#writes.get(id)
    return write !== undefined && this.#writes.values().some((other) => mayReplace(other, write))
  }

  /** Whether every replica that acknowledged the write may have lost it. */
  mayBeLost(id: WriteId, copiesLost: number): boolean {
    const write = this.#writes.get(id)
    return write !== undefined && copiesLost > 0 && mostReplicas(write) <= copiesLost
  }

  /**
   * Returns the violations in a read that must cover the context `seen`. Exempts writes that all acknowledging replicas
   * may have lost.
   */
  judgeNewness(shown: readonly WriteId[], seen: Iterable<WriteId>, copiesLost: number): string[] {
    const known = this.closure(shown)
    const isThere = (write: WriteRecord) =>
      write.kind === 'delete' ||
      known.has(write.id) ||
      this.mayBeLost(write.id, copiesLost) ||
      this.#mayBeGone(write, shown)
    return [...seen]
      .flatMap((id) => this.#writes.get(id) ?? [])
      .filter((write) => !isThere(write))
      .map(({ id }) => `shows neither ${id}, which its context covers, nor a successor`)
  }

  /** Checks durability: as many disks as acknowledged a write hold it or a successor, and none of its predecessors. */
  judgeCopies(disks: readonly (readonly WriteId[])[], copiesLost: number): string[] {
    const wrong: string[] = []
    for (const write of this.#writes.values()) {
      const needed = mostReplicas(write) - copiesLost + this.#spared(write)
      if (needed <= 0) continue
      const copies = disks.filter((held) => this.#hasSeen(held, write))
      if (copies.length >= needed) continue
      const disksHold = disks.map((held) => `[${held.join(' ')}]`).join(' ')
      wrong.push(
        `${write.kind} ${write.id} is on ${copies.length} disks instead of ${needed}: ${disksHold}`
      )
    }
    return wrong
  }

  /** Whether `held` has the write or a successor and no predecessor, or the write lost under last-write-wins. */
  #hasSeen(held: readonly WriteId[], write: WriteRecord): boolean {
    if (held.some((id) => this.#supersedes(write, id))) return false
    return (
      write.kind === 'delete' || this.#closureOf(held).has(write.id) || this.#mayBeGone(write, held)
    )
  }

  #supersedes(write: WriteRecord | undefined, id: WriteId): boolean {
    return write?.seen.has(id) === true
  }

  #closureOf(held: readonly WriteId[]): ReadonlySet<WriteId> {
    const known = this.#closures.get(held)
    if (known !== undefined) return known
    const closure = this.closure(held)
    this.#closures.set(held, closure)
    return closure
  }

  #phantomWrites({ shown }: ReadObservation): string[] {
    const wrong = shown
      .filter((id) => this.#writes.get(id)?.kind !== 'put')
      .map((id) => `shows ${id}, which was never written to this key`)
    if (new Set(shown).size < shown.length) wrong.push(`shows one write twice: ${shown.join(', ')}`)
    return wrong
  }

  #overwrittenBeside({ shown }: ReadObservation): string[] {
    return shown.flatMap((id) =>
      shown
        .filter((other) => this.#supersedes(this.#writes.get(other), id))
        .map((other) => `shows ${id} beside ${other}, whose writer had seen it`)
    )
  }

  /** Finds acknowledged writes that the read had to return and that cannot have been superseded. */
  #missing(read: ReadObservation, n: number): string[] {
    const known = this.closure(read.shown)
    return this.#mustHaveSeen(read, n)
      .filter(
        (write) =>
          write.kind === 'put' && !known.has(write.id) && !this.#mayBeGone(write, read.shown)
      )
      .map(
        (write) =>
          `does not show ${write.id}, which ${mostReplicas(write)} replicas held before, or a successor`
      )
  }

  /** Finds returned writes that an acknowledged write had superseded. */
  #resurrected(read: ReadObservation, n: number): string[] {
    const wrong: string[] = []
    for (const write of this.#mustHaveSeen(read, n)) {
      for (const id of read.shown) {
        if (this.#supersedes(write, id) || this.#isClearlyLater(write, id))
          wrong.push(`shows ${id}, which ${write.kind} ${write.id} had overwritten`)
      }
    }
    return wrong
  }

  #outlived({ shown, invokedMs }: ReadObservation): string[] {
    return shown
      .filter((id) => Number.isFinite(invokedMs) && this.#hasExpired(id, invokedMs))
      .map((id) => `shows ${id}, which has expired`)
  }

  #hasExpired(id: WriteId, atMs: number): boolean {
    const ttlMs = this.#writes.get(id)?.ttlMs
    return ttlMs !== undefined && this.#latestTimeOf(id) + ttlMs < atMs
  }

  /** Whether `write` must win under last-write-wins, because it began well after `id` was acknowledged. */
  #isClearlyLater(write: WriteRecord, id: WriteId): boolean {
    return this.#mode === 'lww' && this.#latestTimeOf(id) < write.invokedMs
  }

  /** The latest time that the cluster may have given a write. A restore writes the value anew. */
  #latestTimeOf(id: WriteId): number {
    const acknowledged = this.#restored.has(id) ? undefined : this.#writes.get(id)?.confirmations[0]
    return (acknowledged?.atMs ?? Number.POSITIVE_INFINITY) + this.#toleranceMs
  }

  #mustHaveSeen(read: ReadObservation, n: number): WriteRecord[] {
    return [...this.#writes.values()].filter((record) =>
      record.confirmations.some(
        (write) => write.atMs < read.invokedMs && overlaps(write, read, n - this.#spared(record))
      )
    )
  }

  /** How many of the lost copies cannot have been copies of this write. */
  #spared({ invokedMs }: WriteRecord): number {
    return Number(invokedMs > this.lastLossMs())
  }

  /** Reads omit dead versions, so a dead successor explains the absence of a write. */
  #mayBeGone(write: WriteRecord, shown: readonly WriteId[]): boolean {
    if (this.#mayBeExpired(write)) return true
    if (this.#mode === 'lww') return this.#mayHaveLaterWinner(write, shown)
    for (const other of this.#writes.values()) {
      if (this.#mayBeDead(other) && mayReplace(other, write)) return true
    }
    return false
  }

  #mayBeDead(write: WriteRecord): boolean {
    return write.kind === 'delete' || this.#mayBeExpired(write)
  }

  #mayBeExpired({ invokedMs, ttlMs }: WriteRecord): boolean {
    return ttlMs !== undefined && invokedMs + ttlMs - this.#toleranceMs <= this.#nowMs()
  }

  /** Under last-write-wins, a write loses only to one that is not clearly earlier. The read omits a dead winner. */
  #mayHaveLaterWinner(write: WriteRecord, shown: readonly WriteId[]): boolean {
    if (shown.some((id) => !this.#supersedes(write, id) && !this.#isClearlyLater(write, id)))
      return true
    for (const other of this.#writes.values())
      if (this.#mayBeDead(other) && !this.#isClearlyLater(write, other.id)) return true
    return false
  }
}

/** A delete without a context may remove any write that began before the delete was acknowledged. */
function mayReplace({ seen, takesAll, confirmations }: WriteRecord, write: WriteRecord): boolean {
  const endedMs = confirmations[0]?.atMs ?? Number.POSITIVE_INFINITY
  return seen.has(write.id) || (takesAll && write.invokedMs <= endedMs)
}

/** Returns the largest replica count among the write's confirmations, as far as later layouts had to keep it. */
function mostReplicas({ confirmations }: WriteRecord): number {
  return confirmations.reduce(
    (most, { replicas, layout }) =>
      Math.max(most, Math.min(replicas, layout?.copiesKept() ?? replicas)),
    0
  )
}

function list(ids: ReadonlySet<WriteId>): string {
  return ids.size === 0 ? 'nothing' : [...ids].join(' ')
}
