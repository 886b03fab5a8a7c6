import { equalBytes, noBytes, totalLength } from '../../core/bytes.ts'
import { frameEntriesMax, kibi } from '../../core/limits.ts'
import { type EncodedFrame, encodeEntries, isBatched } from './codec/frame-codec.ts'
import type { Frame, FrameEntry, Request, Response } from './codec/frames.ts'
import type { BodyKind } from './codec/request-table.ts'
import type { RequestCounts } from './traffic.ts'

interface OpenBatch {
  readonly kind: BodyKind
  readonly bucket: Uint8Array
  readonly epoch: string
  /** Receives the bytes of the frame. Null for responses, which the requesting side counts. */
  readonly counts: RequestCounts | null
  readonly entries: FrameEntry[]
  bytes: number
}

/** A larger entry gets a frame of its own, so that its value is not copied and delays no small one. */
const entryBytesMax = 8 * kibi
/** A batch closes at this size, so that its frame needs no pieces. */
const batchBytesMax = 32 * kibi
/** The open batches are searched one by one, so their number is small. */
const openBatchesMax = 16

/**
 * Whether an entry shares its frame with others. A sampled one does not, because a frame names one span. Neither does a write
 * with further siblings, because the receiver limits their number for each frame.
 */
export function mayShareFrame({ body, traceparent }: Frame): boolean {
  if ('siblings' in body && body.siblings.length > 0) return false
  return traceparent === undefined && isBatched(body.kind) && bytesOf(body) <= entryBytesMax
}

/** Gathers the requests on keys, or the responses to them, into one frame for each kind and bucket. */
export class KeyBatches {
  /** The number of entries in the open batches. */
  entries = 0
  readonly #onClosed: (frame: EncodedFrame) => void
  #open: OpenBatch[] = []

  constructor(onClosed: (frame: EncodedFrame) => void) {
    this.#onClosed = onClosed
  }

  /** Adds an entry for which `mayShareFrame` holds. */
  add(frame: Frame, counts: RequestCounts | null): void {
    const batch = this.#batchFor(frame, counts)
    batch.entries.push(frame)
    batch.bytes += bytesOf(frame.body)
    this.entries++
    if (batch.entries.length === frameEntriesMax || batch.bytes >= batchBytesMax) this.closeAll()
  }

  /** Encodes the open batches, in the order in which they were opened. */
  closeAll(): void {
    if (this.entries === 0) return
    const batches = this.#open
    this.#open = []
    this.entries = 0
    for (const { entries, epoch, counts } of batches) {
      const frame = encodeEntries(entries, epoch)
      if (counts !== null) counts.requestBytes += frame.bytes
      this.#onClosed(frame)
    }
  }

  #batchFor({ body, epoch }: Frame, counts: RequestCounts | null): OpenBatch {
    const { kind } = body
    const bucket = 'bucket' in body ? body.bucket : noBytes
    for (const open of this.#open) {
      const isAlike = open.kind === kind && open.counts === counts && open.epoch === epoch
      if (isAlike && equalBytes(open.bucket, bucket)) return open
    }
    if (this.#open.length === openBatchesMax) this.closeAll()
    const batch = { kind, bucket, epoch, counts, entries: [], bytes: 0 }
    this.#open.push(batch)
    return batch
  }
}

/** Returns the bytes of those fields of a body whose size a client chooses. */
function bytesOf(body: Request | Response): number {
  const keyBytes = 'key' in body ? body.key.length : 0
  if (body.kind !== 'stamp' && body.kind !== 'coordinate')
    return keyBytes + ('object' in body ? body.object.length : 0)
  const { value, patch, contentType, context, stamp, meta } = body
  return keyBytes + totalLength([value, patch, contentType, context, stamp, ...meta.flat()])
}
