import type { Writable } from 'node:stream'
import { progressBytes } from '../process/fair-share.ts'

interface QueuedPart {
  /** The bytes of the part that have not been passed to the stream yet. */
  rest: Uint8Array
  readonly onWritten: (() => void) | undefined
}

/** The size of the next slice for a client. The writers of one connection share it. */
export class SlicePace {
  bytes: number = progressBytes
}

const sliceBytesMax = 256 * 1024
/** A slice that is written within this time has not waited for the client. */
const promptMs = 5

/**
 * Writes to a client in slices, one at a time. Node.js reports only the end of a write. With one large write, a
 * client that reads slowly could not be told from a client that has stopped reading. The slices start small, and grow
 * while the client keeps up, because each one costs a system call.
 *
 * After an error of the stream, the writer calls no more callbacks.
 */
export class SlicedWriter {
  readonly #stream: Writable
  readonly #onProgress: (bytes: number) => void
  readonly #pace: SlicePace
  readonly #queue: QueuedPart[] = []
  readonly #onFlushed: (() => void)[] = []
  #pendingBytes = 0
  #isWriting = false

  /** `onProgress` is called each time the kernel has taken a slice. */
  constructor(stream: Writable, onProgress: (bytes: number) => void, pace = new SlicePace()) {
    this.#stream = stream
    this.#onProgress = onProgress
    this.#pace = pace
  }

  /** The bytes that have not been reported to `onProgress` yet. */
  get pendingBytes(): number {
    return this.#pendingBytes
  }

  /** Whether some bytes are still outside the kernel. */
  get isWaiting(): boolean {
    return this.#queue.length > 0 || this.#stream.writableLength > 0
  }

  /** Queues at least one part, and calls `onWritten` when the kernel has taken all of them. */
  write(parts: readonly Uint8Array[], onWritten?: () => void): void {
    let left = parts.length
    for (const part of parts) {
      this.#queue.push({ rest: part, onWritten: --left === 0 ? onWritten : undefined })
      this.#pendingBytes += part.length
    }
    if (!this.#isWriting) this.#writeSlice()
  }

  /** Calls `listener` as soon as nothing is pending. */
  whenFlushed(listener: () => void): void {
    if (this.#isWriting) this.#onFlushed.push(listener)
    else listener()
  }

  #writeSlice(): void {
    // The queued parts that end within the slice are finished.
    const pieces: Uint8Array[] = []
    let room = this.#pace.bytes
    let finishedCount = 0
    for (const part of this.#queue) {
      const { rest } = part
      const fits = rest.length <= room
      pieces.push(fits ? rest : rest.subarray(0, room))
      if (fits) finishedCount++
      else part.rest = rest.subarray(room)
      room -= Math.min(room, rest.length)
      if (room === 0) break
    }
    const slice = pieces.length === 1 && pieces[0] ? pieces[0] : Buffer.concat(pieces)
    const startedMs = performance.now()
    const finished = this.#queue.splice(0, finishedCount)

    this.#isWriting = true
    this.#stream.write(slice, (error) => {
      if (error) return
      const isPrompt = performance.now() - startedMs < promptMs
      this.#pace.bytes = isPrompt ? Math.min(4 * this.#pace.bytes, sliceBytesMax) : progressBytes
      this.#pendingBytes -= slice.length
      this.#onProgress(slice.length)
      for (const { onWritten } of finished) onWritten?.()
      if (this.#queue.length > 0) return this.#writeSlice()
      this.#isWriting = false
      for (const listener of this.#onFlushed.splice(0)) listener()
    })
  }
}
