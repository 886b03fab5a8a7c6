import { noBytes } from '../../../core/bytes.ts'
import { mark } from '../../../core/coverage-marks.ts'
import { logIfBug, notReady } from '../../../core/errors.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import type { Conclusions } from '../../../repair/ingest/resurrection-rule.ts'
import { modeOf } from '../../../storage/rows/stored-bucket.ts'
import { isLive, type Versions } from '../../../storage/versions/version.ts'
import { type Dot, formatDot } from '../../../storage/versions/version-vector.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { ReadAttempt } from './read-attempt.ts'
import type { ReadTally } from './read-tally.ts'
import type { Suspect } from './resurrection-check.ts'
import { areVersionsDeleted, checkSuspects, findSuspects } from './resurrection-check.ts'

/** Keeps resurrected versions out of the result and the repair of one read, and remembers what its peer checks concluded. */
export class ResurrectionFilter {
  readonly #context: CoordinatorContext
  readonly #attempt: ReadAttempt
  readonly #tally: ReadTally
  #conclusions: Conclusions = new Map()

  constructor(context: CoordinatorContext, attempt: ReadAttempt, tally: ReadTally) {
    this.#context = context
    this.#attempt = attempt
    this.#tally = tally
  }

  /** Returns the merge of the tally's copies without the resurrected versions. Errors: `not_ready`, `timeout`. */
  async filter(merged: Versions): Promise<Versions> {
    let versions = merged
    // Hints that arrive during a check may bring new suspects.
    for (let suspects = this.#suspects(); this.#needsCheck(suspects); suspects = this.#suspects()) {
      mark('a read checks whether a version was deleted')
      await this.#byDeadline(this.#checkWithPeers(suspects))
      if (suspects.some(({ version }) => this.#conclusionOf(version.dot) === 'refuse')) {
        const message =
          'cannot tell whether a version of this key was deleted: a replica is unreachable or not ready; retry later'
        throw notReady(message)
      }
      versions = this.#tally.merged(({ dot }) => this.#conclusionOf(dot) !== 'quarantine')
    }
    return versions
  }

  /**
   * Returns the versions without the resurrected values, or null if the replicas cannot tell. A tombstone may always
   * spread, because a damaged row might get nothing else.
   */
  async spreadable(versions: Versions): Promise<Versions | null> {
    const suspects = this.#suspects()
    const dots = suspects.flatMap(({ version }) => (version.tombstone ? [] : [version.dot]))
    // A check that fails leaves its dots without a conclusion.
    if (!dots.every((dot) => this.#conclusionOf(dot)))
      await this.#checkWithPeers(suspects).catch((thrown) => logIfBug(this.#context.log, thrown))
    if (dots.some((dot) => (this.#conclusionOf(dot) ?? 'refuse') === 'refuse')) return null
    return versions.filter(
      ({ dot, tombstone }) => tombstone || this.#conclusionOf(dot) !== 'quarantine'
    )
  }

  /** Whether all replicas once had these versions and have since deleted them. Errors: `timeout`. */
  areDeleted(dots: readonly Dot[]): Promise<boolean> {
    const unexplained = dots.filter((dot) => this.#conclusionOf(dot) !== 'quarantine')
    return this.#byDeadline(areVersionsDeleted(this.#context, this.#attempt.read.key, unexplained))
  }

  /** Call this before the read waits for another replica, whose answer can change a conclusion. */
  forgetConclusions(): void {
    this.#conclusions = new Map()
  }

  /** Finds the versions that one node returned and a replica may have deleted. */
  #suspects(): readonly Suspect[] {
    const { selfId, ingest } = this.#context
    const { key } = this.#attempt.read
    const copies = this.#tally.differing().map(({ replica, answer, isHint }) => {
      const own = replica === selfId ? ingest.watermarkName(key) : noBytes
      const { versions } = answer
      return { replica, versions, watermark: isHint ? noBytes : (answer.watermark ?? own) }
    })
    return findSuspects(this.#context, copies, modeOf(key))
  }

  /**
   * Whether an unchecked suspect can change the result. A suspect tombstone can do so only in an `lww` bucket, where it
   * can beat any value.
   */
  #needsCheck(suspects: readonly Suspect[]): boolean {
    if (suspects.every(({ version }) => this.#conclusionOf(version.dot))) return false
    const affected =
      modeOf(this.#attempt.read.key) === 'siblings'
        ? suspects.map(({ version }) => version)
        : this.#tally.differing().flatMap(({ answer }) => answer.versions)
    return affected.some((version) => isLive(version, this.#context.clock.now()))
  }

  async #checkWithPeers(suspects: readonly Suspect[]): Promise<void> {
    const conclusions = await checkSuspects(this.#context, this.#attempt.read.key, suspects)
    this.#conclusions = new Map([...this.#conclusions, ...conclusions])
  }

  #conclusionOf(dot: Dot) {
    return this.#conclusions.get(formatDot(dot))
  }

  async #byDeadline<T>(check: Promise<T>): Promise<T> {
    const { deadline } = this.#attempt
    const result = await withTimeLimit(this.#context.deadlines, deadline.leftMs, check)
    if (result === tooLate) throw deadline.missedInCheck(this.#tally.shortfall)
    return result
  }
}
