import { parseObjectKey } from '../../storage/rows/keys.ts'
import type { Version, Versions } from '../../storage/versions/version.ts'
import {
  compareDots,
  covers,
  formatDot,
  type VersionVector
} from '../../storage/versions/version-vector.ts'
import { diesAtMs, versionsOf } from './disk-inspection.ts'

interface Collected {
  readonly atMs: number
  readonly causalContext: VersionVector
  readonly timeMs: number
}

/**
 * Tombstones, and what had expired, that some node has let go of for good, with all that they had buried: that must never
 * be shown again.
 */
export class CollectedTombstones {
  readonly #byKey = new Map<string, Collected[]>()
  readonly #mode: 'siblings' | 'lww'

  constructor(mode: 'siblings' | 'lww') {
    this.#mode = mode
  }

  /** An object's row, of which a disk says that it has no tombstone any more. Answers what to note in its history. */
  note(atMs: number, rowId: string, before: Buffer, after: Buffer | undefined): [string, string][] {
    const rowKey = Buffer.from(rowId, 'latin1')
    const name = Buffer.from(parseObjectKey(rowKey).key).toString()
    const left = after === undefined ? [] : versionsOf(rowKey, after)
    const gone = versionsOf(rowKey, before).filter(
      (version) => diesAtMs(version) !== null && !this.#isOverwritten(version, left)
    )
    const known = this.#byKey.get(name) ?? []
    this.#byKey.set(name, [
      ...known,
      ...gone.map(({ causalContext, timeMs }) => ({ atMs, causalContext, timeMs }))
    ])
    return gone.map(({ dot }) => [name, `${formatDot(dot)}, which is dead, is collected`])
  }

  /** Those of the versions that a tombstone had buried which was gone by then. */
  revived(name: string, shown: Versions, byMs: number): Versions {
    return shown.filter((version) => this.hasBuried(name, version, byMs))
  }

  /** Whether a tombstone that was gone by then had buried the version: whoever let it go has met both, and shows neither. */
  hasBuried(name: string, { dot }: Version, byMs = Number.POSITIVE_INFINITY): boolean {
    const known = this.#byKey.get(name) ?? []
    return known.some(({ atMs, causalContext }) => atMs < byMs && covers(causalContext, dot))
  }

  /** As `hasBuried`; where the latest write wins, what had lost to one that is gone has gone with it. */
  mayHaveBuried(name: string, version: Version): boolean {
    if (this.hasBuried(name, version)) return true
    const known = this.#byKey.get(name) ?? []
    return this.#mode === 'lww' && known.some(({ timeMs }) => timeMs >= version.timeMs)
  }

  #isOverwritten({ dot }: Version, left: Versions): boolean {
    if (this.#mode === 'lww') return left.length > 0
    return left.some(
      (other) => compareDots(other.dot, dot) === 0 || covers(other.causalContext, dot)
    )
  }
}
