import type { CausalContext } from '../../storage/versions/causal-context.ts'
import type { ConflictMode, Version, Versions } from '../../storage/versions/version.ts'
import { compareDots, covers, formatDot } from '../../storage/versions/version-vector.ts'

/** The number of a write in a life. */
export type WriteId = number

/** What a client may hand back with a write, and what it has really been shown. */
export interface Knowledge extends CausalContext {
  readonly timeMs: number
  readonly seen: ReadonlySet<WriteId>
}

/** Everything that went wrong in a life; a sound scheme leaves all of it at zero. */
export interface Verdict {
  /** Versions dropped although no version beside them had been written by somebody who had seen them. */
  lies: number
  /** Versions kept beside, or instead of, one whose writer had seen them. */
  revivals: number
  /** Version vectors that cover a write which their owner had never been shown. */
  falseClaims: number
  /** Dots minted twice, or met with another payload. */
  repeatedDots: number
  /** Acknowledged writes that neither survived nor were overwritten by what survived. */
  lost: number
  /** One where the life ended with replicas of different bytes. */
  diverged: number
}

interface Written {
  readonly id: WriteId
  readonly version: Version
  /** All that the writer had been shown, directly or through what it was shown. */
  readonly seen: ReadonlySet<WriteId>
}

export const nothingKnown: Knowledge = {
  context: new Map(),
  headsOnly: false,
  timeMs: 0,
  seen: new Set()
}

/**
 * The oracle: for each version, by its dot, the writes that its writer had really been shown. Replicas know version
 * vectors; this knows the truth that the vectors stand for (causal histories, Schwarz and Mattern 1994).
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
   * Notes a write that was minted, and holds every vector in existence against it. `row`: all that its coordinator holds
   * now. What one of these has replaced its past may cover, too; where the latest write wins, earlier ones do not matter.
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

  /** All that somebody knows who is shown these versions. */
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
   * Whether a context says what its owner has been shown, and no more; of heads alone, what these had seen is said, too. Where
   * the latest write wins, it makes no difference for earlier ones: those are to give way in any case.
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

  /** Judges what a replica made of what it held and what arrived. */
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

  /** Judges the end of a life, when everything was delivered and every pair has exchanged what it held. */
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
    if (written === undefined) throw new Error(`${formatDot(version.dot)} was never minted`)
    const same = Buffer.compare(written.version.contentHash, version.contentHash) === 0
    if (!same) this.verdict.repeatedDots++
    return written
  }
}

function isLater(a: Written, b: Written): boolean {
  const difference = a.version.timeMs - b.version.timeMs
  return difference !== 0 ? difference > 0 : compareDots(a.version.dot, b.version.dot) > 0
}
