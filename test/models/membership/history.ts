import type { Quorum } from './layouts.ts'
import { type Counters, isAtOrBelow, reflects, type Version, type Versions } from './versions.ts'

export type Trouble =
  | 'a read missed an acknowledged write'
  | 'a read returned a deleted value'
  | 'a write superseded a version that its writer never saw'
  | 'a watermark passed a write that the replica lacks'
  | 'an acknowledged write is lost'
  | 'a deleted value is resurrected'
  | 'the replicas differ'
  | 'a row or hint is left over'
  | 'a tombstone is not collected'
  | 'the last change does not settle'

export interface Acknowledged {
  readonly version: Version
  /** Later reads with the same quorum must reflect it: no fallback was counted, and no disk was lost since. */
  mustBeRead: boolean
  readonly by: Quorum | 'sloppy majority'
  /** It was written with `w=1`, so it may be lost with one disk. */
  readonly isSingle: boolean
  mustSurvive: boolean
}

/** How much happened in a life. A life in which little happens proves little. */
export const noActivity = {
  writes: 0,
  reads: 0,
  completed: 0,
  replacedAll: 0,
  settled: 0,
  collected: 0
}
export type Activity = typeof noActivity

/** What really happened to the key. The protocol never reads it. */
export class History {
  readonly troubles = new Set<Trouble>()
  readonly activity = { ...noActivity }
  readonly acknowledged: Acknowledged[] = []
  /** Collected tombstones, and the versions that their writers saw. */
  readonly deleted = new Set<Version>()
  #hasLostCopies = false

  acknowledge(version: Version, by: Acknowledged['by']): void {
    this.activity.writes++
    const isSingle = by === 'one'
    const mustBeRead = !isSingle && by !== 'sloppy majority'
    this.acknowledged.push({ version, by, mustBeRead, isSingle, mustSurvive: true })
  }

  collect(tombstone: Version): void {
    if (!this.deleted.has(tombstone)) this.activity.collected++
    this.deleted.add(tombstone)
    for (const version of tombstone.seen) this.deleted.add(version)
  }

  /** Excuses the writes with `w=1` that a node held before a fault and does not hold after it. */
  loseCopies(before: Versions, after: Versions): void {
    this.#hasLostCopies = true
    for (const write of this.acknowledged) {
      const isLost = reflects(before, write.version) && !reflects(after, write.version)
      if (write.isSingle && isLost) write.mustSurvive = false
    }
  }

  /** Returns the check for the result of a read that begins now. */
  beginRead(quorum: Quorum): (result: Versions) => void {
    const expected = this.acknowledged.filter(({ mustBeRead, by }) => mustBeRead && by === quorum)
    const deletedBefore = this.deleted.size
    return (result) => {
      this.activity.reads++
      if (expected.some(({ mustBeRead, version }) => mustBeRead && this.#lacks(result, version))) {
        this.troubles.add('a read missed an acknowledged write')
      }
      const deleted = [...this.deleted].slice(0, deletedBefore)
      if (result.some((version) => !version.isTombstone && deleted.includes(version))) {
        this.troubles.add('a read returned a deleted value')
      }
    }
  }

  /** Checks a replica that has concluded a watermark. After a lost disk, proofs can be outdated. */
  checkWatermark(watermark: Counters, row: Versions): void {
    const isPassed = ({ version }: Acknowledged) =>
      isAtOrBelow(watermark, version) && this.#lacks(row, version)
    if (!this.#hasLostCopies && this.acknowledged.some(isPassed)) {
      this.troubles.add('a watermark passed a write that the replica lacks')
    }
  }

  /** Checks the versions that the replicas hold at the end of a life. */
  checkSurvivors(survivors: Versions): void {
    for (const { mustSurvive, version } of this.acknowledged) {
      if (mustSurvive && this.#lacks(survivors, version)) {
        this.troubles.add('an acknowledged write is lost')
      }
    }
    for (const version of survivors) {
      if (version.isTombstone) this.troubles.add('a tombstone is not collected')
      else if (this.deleted.has(version)) this.troubles.add('a deleted value is resurrected')
    }
  }

  #lacks(versions: Versions, version: Version): boolean {
    return !this.deleted.has(version) && !reflects(versions, version)
  }
}
