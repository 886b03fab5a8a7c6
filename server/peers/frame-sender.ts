import { batchFramesMax, lingerMsMax, linkPayloadBytesMax, mebi } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import type { Connection, TimerHandle, Timers } from '../../core/ports.ts'
import type { Hold } from '../process/fair-share.ts'
import type { EncodedFrame } from './codec/frame-codec.ts'
import type { Frame } from './codec/frames.ts'
import { compressMessage, encodeBatch, encodePieces } from './codec/link-codec.ts'
import { KeyBatches } from './key-batches.ts'
import type { PeerTraffic, RequestCounts } from './traffic.ts'

/** What a sender knows about the peer at the other end. */
export interface PeerRoute {
  readonly traffic: PeerTraffic
  readonly compresses: () => boolean
}

/** `hold` is released when the frame leaves the queue. */
type QueuedFrame = EncodedFrame & { readonly hold?: Hold }

/** The most bytes that may wait behind the first frame. That frame may be larger. */
const waitingBytesMax = 64 * mebi

/**
 * Sends the frames of one event-loop tick in one message, because a message costs far more than a frame, and cuts
 * large frames into pieces. It queues frames under backpressure, so callers check `isOverfull` first.
 */
export class FrameSender {
  /** Set once the peer is known. */
  route: PeerRoute | null = null
  readonly #connection: Connection
  readonly #timers: Timers
  readonly #isAwaited: (id: number) => boolean
  #frames: QueuedFrame[] = []
  #bytes = 0
  #queuedEntries = 0
  readonly #batches = new KeyBatches((frame) => this.#enqueue(frame))
  /** The unsent pieces of the first frame, once its first piece has left. */
  #pieces: { readonly frame: QueuedFrame; readonly rest: Iterator<Uint8Array, void> } | null = null
  #isFlushScheduled = false
  #isConnectionFull = false
  /** Whether a queued frame must leave in this tick. The lingering frames then leave with it. */
  #isDue = false
  #lingerTimer: TimerHandle | null = null

  constructor(connection: Connection, timers: Timers, isAwaited = (_id: number) => true) {
    this.#isAwaited = isAwaited
    this.#connection = connection
    this.#timers = timers
  }

  /** The number of requests or responses that have not left yet. */
  get waitingEntries(): number {
    return this.#queuedEntries + this.#batches.entries
  }

  get isOverfull(): boolean {
    return this.#isConnectionFull && this.#bytes - (this.#frames[0]?.bytes ?? 0) > waitingBytesMax
  }

  /** Whether a frame that is sent now joins a message that leaves in this tick anyway. */
  get hasOpenBatch(): boolean {
    return this.#isFlushScheduled
  }

  /** With `lingerMs`, the frame waits up to about that long for others to share its message. */
  send(frame: QueuedFrame, lingerMs = 0): void {
    // The frame must not overtake the entries that were sent before it.
    this.#batches.closeAll()
    this.#enqueue(frame)
    this.#scheduleFlush(lingerMs)
  }

  /** Like `send`, for an entry that shares its frame with the others of its kind and bucket. See `KeyBatches.add`. */
  sendInBatch(entry: Frame, counts: RequestCounts | null, lingerMs = 0): void {
    this.#batches.add(entry, counts)
    this.#scheduleFlush(lingerMs)
  }

  /** Drops expired requests when the connection drains, so that they do not delay the others. */
  drained(): void {
    this.#isConnectionFull = false
    this.#batches.closeAll()
    this.dropUnawaited()
    this.#flush()
  }

  dropUnawaited(): void {
    this.#frames = this.#frames.filter(({ ids }) => ids.some(this.#isAwaited))
    this.#queuedEntries = sumOf(this.#frames, ({ ids }) => ids.length)
    if (this.#pieces?.frame !== this.#frames[0]) this.#pieces = null
    this.#bytes = sumOf(this.#frames, ({ bytes }) => bytes)
  }

  close(): void {
    this.#batches.closeAll()
    this.#take(this.#frames.length)
    this.#pieces = null
  }

  #enqueue(frame: QueuedFrame): void {
    this.#frames.push(frame)
    this.#bytes += frame.bytes
    this.#queuedEntries += frame.ids.length
  }

  #scheduleFlush(lingerMs: number): void {
    if (this.#isConnectionFull) return
    if (this.#bytes >= linkPayloadBytesMax) this.#flush()
    else if (lingerMs > 0) {
      this.#lingerTimer ??= this.#timers.set(() => this.#flush(), Math.min(lingerMs, lingerMsMax))
    } else this.#flushAtEndOfTick()
  }

  #flushAtEndOfTick(): void {
    this.#isDue = true
    if (this.#isFlushScheduled) return
    this.#isFlushScheduled = true
    this.#timers.atEndOfTick(() => {
      this.#isFlushScheduled = false
      if (this.#isDue) this.#flush()
    })
  }

  #flush(): void {
    this.#isDue = false
    this.#timers.clear(this.#lingerTimer)
    this.#lingerTimer = null
    this.#batches.closeAll()
    while (!this.#isConnectionFull) {
      const [first] = this.#frames
      if (first === undefined) return
      if (first.bytes > linkPayloadBytesMax) this.#sendPiece(first)
      else this.#sendBatch()
    }
  }

  #sendBatch(): void {
    let count = 0
    let bytes = 0
    for (const frame of this.#frames) {
      bytes += frame.bytes
      if (count === batchFramesMax || bytes > linkPayloadBytesMax) break
      count++
    }
    this.#sendMessage(encodeBatch(this.#take(count)))
  }

  #sendPiece(frame: QueuedFrame): void {
    this.#pieces ??= { frame, rest: encodePieces(frame) }
    const piece = this.#pieces.rest.next()
    if (!piece.done) return this.#sendMessage(piece.value)
    this.#pieces = null
    this.#take(1)
  }

  #take(count: number): QueuedFrame[] {
    const taken = this.#frames.splice(0, count)
    for (const { bytes, ids } of taken) {
      this.#bytes -= bytes
      this.#queuedEntries -= ids.length
    }
    for (const { hold } of taken) hold?.release()
    return taken
  }

  #sendMessage(plain: Uint8Array): void {
    const message = this.route?.compresses() ? compressMessage(plain) : plain
    this.route?.traffic.countMessage(message.length)
    this.#isConnectionFull = !this.#connection.send(message)
  }
}
