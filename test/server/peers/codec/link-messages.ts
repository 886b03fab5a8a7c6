import { DecodeError } from '../../../../core/errors.ts'
import { encodeFrame } from '../../../../server/peers/codec/frame-codec.ts'
import type { Frame } from '../../../../server/peers/codec/frames.ts'
import { encodeBatch, LinkDecoder } from '../../../../server/peers/codec/link-codec.ts'

/** Returns one message with these small frames. */
export function batchOf(frames: readonly Frame[]): Buffer {
  return Buffer.from(encodeBatch(frames.map(encodeFrame)))
}

/** Returns the entries that a message completes, each as a frame of its own. Errors: DecodeError, also for a body of an unknown kind. */
export function decodeLinkMessage(message: Uint8Array, decoder = new LinkDecoder()): Frame[] {
  return decoder.decode(message).flatMap(({ entries, epoch, traceparent }) =>
    entries.map(({ id, body }) => {
      if (body === null) throw new DecodeError(`frame ${id} has an unknown body`)
      return { id, epoch, body, ...(traceparent && { traceparent }) }
    })
  )
}
