import type { CausalContext } from '../../../storage/versions/shortened-context.ts'
import type { ConflictMode, Version, Versions } from '../../../storage/versions/version.ts'
import { compareDots, covers, formatDot } from '../../../storage/versions/version-vector.ts'

/** The number of a write in a life. */
export type WriteId = number

/** A client's context, and the writes that it has really seen. */
export interface Knowledge extends CausalContext {
  readonly timeMs: number
  readonly seen: ReadonlySet<WriteId>
}

/** Counts the violations of a life. A sound scheme has none. */
export interface Verdict {
  /** Dropped versions that no surviving version's writer had seen. */
  lies: number
  /** Versions kept beside, or instead of, one whose writer had seen them. */
  revivals: number
  /** Version vectors that cover a write that their owner never saw. */
  falseClaims: number
  /** Dots that were generated twice or have two payloads. */
  repeatedDots: number
  /** Acknowledged writes that neither survived nor were superseded. */
  lost: number
  /** 1 if the replicas differ at the end. */
  diverged: number
}

interface Written {
  readonly id: WriteId
  readonly version: Version
  /** The writes that the writer had seen, directly or not. */
  readonly seen: ReadonlySet<WriteId>
}

export const nothingKnown: Knowledge = {
  context: new Map(),
  headsOnly: false,
  timeMs: 0,
  seen: new Set()
}

/**
 * Records the writes that each writer had really seen. Version vectors approximate these causal histories (Schwarz and
 * Mattern 1994).
 */
export class TrueHistory {
  readonly verdict: Verdict = {
    lies: 0,
    revivals: 0,
    falseClaims: 0,
    repeatedDots: 0,
    lost: 0,
    diverged: 0
  }
  readonly #mode: ConflictMode
  readonly #byDot = new Map<string, Written>()
  readonly #byId = new Map<WriteId, Written>()
  readonly #acknowledged = new Set<WriteId>()

  constructor(mode: ConflictMode) {
    this.#mode = mode
  }

  get writes(): number {
    return this.#byId.size
  }

  get acknowledgedWrites(): number {
    return this.#acknowledged.size
  }

  /**
   * Records a write and checks all vectors against it. Its causal context may also cover writes that a version in the
   * coordinator's `row` supersedes, and in `lww` mode any earlier write.
   */
  generated(version: Version, seen: ReadonlySet<WriteId>, row: Versions): WriteId {
    const dot = formatDot(version.dot)
    if (this.#byDot.has(dot)) this.verdict.repeatedDots++
    const id = this.#byId.size + 1
    const written = { id, version, seen }
    for (const other of this.#byId.values()) {
      if (covers(other.version.causalContext, version.dot)) this.verdict.falseClaims++
    }
    const replaced = this.seenIn(row.filter((other) => other !== version))
    for (const sibling of row) if (sibling !== version) replaced.delete(this.#of(sibling).id)
    for (const { id, version: other } of this.#byId.values()) {
      if (this.#givesWay(other, version)) continue
      const mayBeClaimed = seen.has(id) || replaced.has(id)
      if (covers(version.causalContext, other.dot) ? !mayBeClaimed : seen.has(id))
        this.verdict.falseClaims++
    }
    this.#byDot.set(dot, written)
    this.#byId.set(id, written)
    return id
  }

  /** The writes that a reader of these versions has seen, directly or not. */
  seenIn(versions: Versions): Set<WriteId> {
    const seen = new Set<WriteId>()
    for (const version of versions) {
      const written = this.#of(version)
      seen.add(written.id)
      for (const id of written.seen) seen.add(id)
    }
    return seen
  }

  /**
   * Checks that a context covers exactly the writes that its owner saw. Heads imply their histories. In `lww` mode,
   * earlier writes do not matter.
   */
  handedOut({ context, headsOnly, timeMs, seen }: Knowledge): void {
    const named = [...this.#byId.values()].filter(({ version }) => covers(context, version.dot))
    const claims = new Set(named.map(({ id }) => id))
    if (headsOnly) for (const head of named) for (const id of head.seen) claims.add(id)
    for (const { id, version } of this.#byId.values()) {
      if (claims.has(id) !== seen.has(id) && !this.#givesWay(version, { timeMs })) {
        this.verdict.falseClaims++
      }
    }
  }

  #givesWay({ timeMs }: Version, later: Pick<Version, 'timeMs'>): boolean {
    return this.#mode === 'lww' && timeMs < later.timeMs
  }

  /** Checks the result of a merge. */
  merged(before: Versions, arrived: Versions, after: Versions): void {
    const union = new Map([...before, ...arrived].map((v) => [formatDot(v.dot), this.#of(v)]))
    const kept = new Set(after.map((v) => formatDot(v.dot)))
    const all = [...union.values()]
    for (const [dot, written] of union) {
      const overwritten = all.some((other) => other.seen.has(written.id))
      const surpassed = this.#mode === 'lww' && all.some((other) => isLater(other, written))
      if (!kept.has(dot) && !overwritten && !surpassed) this.verdict.lies++
      if (kept.has(dot) && (overwritten || surpassed)) this.verdict.revivals++
    }
    for (const dot of kept) if (!union.has(dot)) this.verdict.lies++
  }

  /** One dot came with two payloads, and a replica refused to merge them. */
  dotRepeated(): void {
    this.verdict.repeatedDots++
  }

  replicasDiffer(): void {
    this.verdict.diverged++
  }

  acknowledge(id: WriteId): void {
    this.#acknowledged.add(id)
  }

  /** Checks the versions that remain after healing. */
  ended(alive: Versions): void {
    const survivors = alive.map((version) => this.#of(version))
    for (const id of this.#acknowledged) {
      const written = this.#byId.get(id)
      if (written === undefined) continue
      const survived = survivors.some(
        (other) =>
          other.id === id || other.seen.has(id) || (this.#mode === 'lww' && isLater(other, written))
      )
      if (!survived) this.verdict.lost++
    }
  }

  #of(version: Version): Written {
    const written = this.#byDot.get(formatDot(version.dot))
    if (written === undefined) throw new Error(`${formatDot(version.dot)} was never generated`)
    const same = Buffer.compare(written.version.contentHash, version.contentHash) === 0
    if (!same) this.verdict.repeatedDots++
    return written
  }
}

function isLater(a: Written, b: Written): boolean {
  const difference = a.version.timeMs - b.version.timeMs
  return difference !== 0 ? difference > 0 : compareDots(a.version.dot, b.version.dot) > 0
}
