import { inlineValueBytesMax } from '../../../core/limits.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import { isLargeValue, valueBytesOf } from '../../../storage/versions/object-codec.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import { bytesOfWrite } from '../../../storage/versions/write.ts'
import type { Hold } from '../../process/fair-share.ts'
import { outOfMemory } from '../../process/request-memory.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { KeyWrite } from './key-write.ts'

/** A write waits for room for at most this share of its time. It needs the rest, because a timeout has an unknown outcome. */
const waitShare = 0.75

/**
 * The room that one write needs on its coordinator: memory for the merged object, and a disk that has caught up with
 * the earlier large writes. The write loads the large values of its row only after it has reserved memory for them.
 */
export class WriteRoom {
  /** The refusal of the write releases it, or else the end of its replication. */
  readonly memory: Hold
  /** The bytes of the write and, after the first attempt, of the versions that may remain. A large one of those takes a second attempt. */
  objectBytes: number
  readonly #context: CoordinatorContext
  readonly #writeBytes: number
  #lacksValues = false

  constructor(context: CoordinatorContext, { change, request }: KeyWrite) {
    this.memory = context.memory.partOf(request.memory)
    this.#context = context
    this.#writeBytes = bytesOfWrite(change)
    this.objectBytes = this.#writeBytes
  }

  /** Notes the versions of this node that may remain beside the write, and returns those whose values may be loaded now. */
  noteHeld(held: Versions): Versions {
    this.objectBytes = valueBytesOf(held) + this.#writeBytes
    this.#lacksValues = this.#lackingBytes > 0 && held.some(isLargeValue)
    return this.#lacksValues ? [] : held
  }

  /** Returns whether the write may be staged now. Otherwise it must call `wait`, and load its row again. */
  tryTake(): boolean {
    if (this.#lacksValues) return false
    const lacking = this.#lackingBytes
    if (lacking > 0 && !this.memory.tryReserve(lacking)) return false
    return !this.#context.store.mustWait(this.#writeBytes)
  }

  /** Waits for memory, or else for the disk. Errors: `overloaded`. */
  async wait(leftMs: number): Promise<void> {
    const lacking = this.#lackingBytes
    const waitMs = leftMs * waitShare
    const { store, deadlines } = this.#context
    // After a failure of the disk, the next attempt reports it.
    const hasRoom =
      lacking > 0
        ? await this.memory.reserve(lacking, waitMs)
        : (await withTimeLimit(deadlines, waitMs, Promise.allSettled([store.written()]))) !==
          tooLate
    this.#lacksValues = false
    if (!hasRoom) throw outOfMemory(this.objectBytes)
  }

  /** The limit on requests in flight bounds the objects that fit into a row. */
  get #lackingBytes(): number {
    return this.objectBytes <= inlineValueBytesMax ? 0 : this.objectBytes - this.memory.amount
  }
}
