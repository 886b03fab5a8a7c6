import {
  batchBytesMax,
  batchFramesMax,
  lingerMsMax,
  smallMessageBytesMax
} from '../../core/limits.ts'
import type { Connection, TimerHandle, Timers } from '../../core/ports.ts'
import type { Hold } from '../process/fair-share.ts'
import { compressMessage } from './codec/compression.ts'
import { type EncodedFrame, encodeLinkMessage } from './codec/frame-codec.ts'
import { piecesOf } from './codec/pieces.ts'
import type { PeerTraffic } from './traffic.ts'

/** What a sender knows about the peer at the other end. */
export interface Route {
  readonly traffic: PeerTraffic
  readonly compresses: () => boolean
}

/** `hold` is released when the frame leaves the queue. */
type QueuedFrame = EncodedFrame & { readonly hold?: Hold }

/** The most bytes that may wait behind the first frame. That frame may be larger. */
const waitingBytesMax = 64 * 1024 * 1024

/**
 * Batches the frames of one event-loop tick into one message, because a message costs far more than a frame. Queues
 * frames under backpressure; callers check `isOverfull` first.
 */
export class FrameSender {
  /** Set once the peer is known. */
  route: Route | null = null
  readonly #connection: Connection
  readonly #timers: Timers
  readonly #isAwaited: (id: number) => boolean
  #frames: QueuedFrame[] = []
  #bytes = 0
  /** The unsent pieces of the first frame, once its first piece has left. */
  #pieces: { readonly frame: QueuedFrame; readonly rest: Iterator<Buffer, void> } | null = null
  #scheduled = false
  #full = false
  /** Some frame must leave in this tick. It takes the lingering ones along. */
  #isDue = false
  /** Runs while frames linger. */
  #linger: TimerHandle | null = null

  constructor(connection: Connection, timers: Timers, isAwaited = (_id: number) => true) {
    this.#isAwaited = isAwaited
    this.#connection = connection
    this.#timers = timers
  }

  get waitingFrames(): number {
    return this.#frames.length
  }

  get isOverfull(): boolean {
    return this.#full && this.#bytes - (this.#frames[0]?.bytes ?? 0) > waitingBytesMax
  }

  /** Whether a frame that is sent now joins a message that leaves in this tick anyway. */
  get hasOpenBatch(): boolean {
    return this.#scheduled
  }

  /** With `lingerMs`, the frame waits up to about that long for others to share its message. */
  send(frame: QueuedFrame, lingerMs = 0): void {
    this.#frames.push(frame)
    this.#bytes += frame.bytes
    if (this.#full) return
    if (lingerMs > 0 && this.#bytes < smallMessageBytesMax) {
      this.#linger ??= this.#timers.set(() => this.#flush(), Math.min(lingerMs, lingerMsMax))
      return
    }
    this.#isDue = true
    if (this.#bytes >= batchBytesMax) this.#flush()
    else if (!this.#scheduled) {
      this.#scheduled = true
      this.#timers.atEndOfTick(this.#endBatch)
    }
  }

  /** Drops expired requests when the connection drains, so that they do not delay the others. */
  drained(): void {
    this.#full = false
    this.dropUnawaited()
    this.#flush()
  }

  dropUnawaited(): void {
    this.#frames = this.#frames.filter(({ id }) => this.#isAwaited(id))
    if (this.#pieces?.frame !== this.#frames[0]) this.#pieces = null
    this.#bytes = this.#frames.reduce((sum, { bytes }) => sum + bytes, 0)
  }

  close(): void {
    for (const { hold } of this.#frames.splice(0)) hold?.release()
    this.dropUnawaited()
  }

  readonly #endBatch = (): void => {
    this.#scheduled = false
    if (this.#isDue) this.#flush()
  }

  #flush(): void {
    this.#isDue = false
    if (this.#linger !== null) this.#timers.clear(this.#linger)
    this.#linger = null
    for (let first = this.#frames[0]; first !== undefined && !this.#full; first = this.#frames[0]) {
      if (first.tail.length > 0) this.#sendPiece(first)
      else this.#sendBatch()
    }
  }

  #sendBatch(): void {
    let count = 0
    let bytes = 0
    for (const frame of this.#frames) {
      if (count === batchFramesMax || (count > 0 && bytes + frame.bytes > batchBytesMax)) break
      bytes += frame.bytes
      count++
    }
    this.#sendMessage(encodeLinkMessage(this.#take(count, bytes)))
  }

  #sendPiece(frame: QueuedFrame): void {
    this.#pieces ??= { frame, rest: piecesOf(frame) }
    const piece = this.#pieces.rest.next()
    if (!piece.done) return this.#sendMessage(piece.value)
    this.#pieces = null
    this.#take(1, frame.bytes)
  }

  #take(count: number, bytes: number): QueuedFrame[] {
    const taken = this.#frames
    this.#frames = taken.splice(count)
    this.#bytes -= bytes
    for (const { hold } of taken) hold?.release()
    return taken
  }

  #sendMessage(plain: Buffer): void {
    const message = this.route?.compresses() ? compressMessage(plain) : plain
    this.route?.traffic.countMessage(message.length)
    this.#full = !this.#connection.send(message)
  }
}
