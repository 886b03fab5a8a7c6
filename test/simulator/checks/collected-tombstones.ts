import { parseObjectKey } from '../../../storage/rows/keys.ts'
import type { Version, Versions } from '../../../storage/versions/version.ts'
import {
  compareDots,
  covers,
  formatDot,
  type VersionVector
} from '../../../storage/versions/version-vector.ts'
import { diesAtMs, versionsOf } from './disk-inspection.ts'

interface Collected {
  readonly atMs: number
  readonly causalContext: VersionVector
  readonly timeMs: number
}

/** Records collected tombstones and expired versions. No read may return a version that they superseded. */
export class CollectedTombstones {
  readonly #byKey = new Map<string, Collected[]>()
  readonly #mode: 'siblings' | 'lww'

  constructor(mode: 'siblings' | 'lww') {
    this.#mode = mode
  }

  /** Records that a row has lost its tombstones. Returns events for the key's history. */
  note(atMs: number, rowId: string, before: Buffer, after: Buffer | undefined): [string, string][] {
    const rowKey = Buffer.from(rowId, 'latin1')
    const name = Buffer.from(parseObjectKey(rowKey).key).toString()
    const left = after === undefined ? [] : versionsOf(rowKey, after)
    const held = versionsOf(rowKey, before)
    const removed = held.filter((version) => !this.#isOverwritten(version, left))
    const gone = removed.filter((version) => diesAtMs(version) !== null)
    const known = this.#byKey.get(name) ?? []
    this.#byKey.set(name, [
      ...known,
      ...gone.map(({ causalContext, timeMs }) => ({ atMs, causalContext, timeMs }))
    ])
    return gone.map(({ dot }) => [name, `dead version ${formatDot(dot)} is collected`])
  }

  /** Returns the versions superseded by a tombstone that was collected by `byMs`. */
  resurrected(name: string, shown: Versions, byMs: number): Versions {
    return shown.filter((version) => this.hasSuperseded(name, version, byMs))
  }

  /**
   * Whether a tombstone collected by `byMs` superseded the version. The collecting replica has seen both and holds
   * neither.
   */
  hasSuperseded(name: string, { dot }: Version, byMs = Number.POSITIVE_INFINITY): boolean {
    const known = this.#byKey.get(name) ?? []
    return known.some(({ atMs, causalContext }) => atMs < byMs && covers(causalContext, dot))
  }

  /** Like `hasSuperseded`, but under last-write-wins also counts versions that lost to a collected one. */
  mayHaveSuperseded(name: string, version: Version): boolean {
    if (this.hasSuperseded(name, version)) return true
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
