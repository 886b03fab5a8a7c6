import { increaseCount } from '../../core/maps.ts'
import { isNewRow, type Versions } from '../../storage/versions/version.ts'
import type { Watermarks } from '../tombstones/watermarks.ts'
import type { RepairService } from './repair-service.ts'

interface Listeners {
  readonly service: Pick<RepairService, 'markPriority' | 'noteMissed'>
  readonly watermarks: Pick<Watermarks, 'markDamaged'>
  readonly ballots: { markDamaged(partition: number): void }
}

type Mark = (listeners: Listeners) => void

/**
 * Reports damage and lost hints to the scheduler, the watermarks and the ballots. The storage opens first, so its reports are
 * queued until `connect`.
 */
export class PriorityMarks {
  /** Since the node started. */
  hasFoundDamage = false
  /** By replica, the writes that it has missed since this node started, and for which no hint is left. */
  readonly unhintedByTarget = new Map<string, number>()
  #listeners: Listeners | null = null
  #waiting: Mark[] = []

  connect(listeners: Listeners): void {
    this.#listeners = listeners
    for (const mark of this.#waiting) mark(listeners)
    this.#waiting = []
  }

  /** Rows of the partition are damaged, missing or stale, so its proofs no longer hold. */
  damaged(partition: number): void {
    this.hasFoundDamage = true
    this.#notify(({ service, watermarks, ballots }) => {
      ballots.markDamaged(partition)
      watermarks.markDamaged(partition)
      service.markPriority(partition, 'damage was found')
    })
  }

  /** After a salvage, any row of the partition may be missing or stale. */
  salvaged(partition: number): void {
    this.#notify(({ service }) => service.markPriority(partition, 'damage was found'))
  }

  /** Notes a write that the target has missed, and for which no hint exists. `versions` is the row after it, if that is known. */
  noteUnhinted(partition: number, target: string, versions: Versions): void {
    const newRows = Number(isNewRow(versions))
    increaseCount(this.unhintedByTarget, target)
    this.#notify(({ service }) => service.noteMissed(partition, target, newRows))
  }

  /** The hint of a write was lost or could not be stored. */
  missed(partition: number, target: string, versions: Versions = []): void {
    this.noteUnhinted(partition, target, versions)
    this.#notify(({ service }) => service.markPriority(partition, 'hints were lost', target))
  }

  #notify(mark: Mark): void {
    if (this.#listeners === null) this.#waiting.push(mark)
    else mark(this.#listeners)
  }
}
