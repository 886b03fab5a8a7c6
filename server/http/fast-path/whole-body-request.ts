import { IncomingMessage } from 'node:http'
import { noBytes } from '../../../core/bytes.ts'

/**
 * A request whose body may be taken at one go, past the stream that it is. Meant for small ones: nearly always they come with the
 * head, and to read a stream, end it and close it is work that none of them needs.
 */
export class WholeBodyRequest extends IncomingMessage {
  #taker: ((body: Buffer) => void) | null = null
  #body: Buffer = noBytes

  /**
   * Calls `taker` once the whole body is there, and never where the client leaves before. To be called in the turn in which the
   * request came; the request is no stream from then on.
   */
  takeBody(taker: (body: Buffer) => void): void {
    this.#taker = taker
    // As whoever reads does: what nobody has begun to read Node.js reads to its end, with the answer.
    this._read(0)
  }

  get isTaken(): boolean {
    return this.#taker !== null
  }

  /** What Node.js hands over as it arrives; null at the end. */
  override push(chunk: Buffer | null, encoding?: BufferEncoding): boolean {
    if (this.#taker === null) return super.push(chunk, encoding)
    if (chunk === null) this.#taker(this.#body)
    else this.#body = this.#body.length === 0 ? chunk : Buffer.concat([this.#body, chunk])
    return true
  }
}

// A connection keeps its last request until that has ended, and who leaves before has given it up. Node.js has an accessor there,
// and its types a field, which no class can put one in the place of.
Object.defineProperty(WholeBodyRequest.prototype, 'readableEnded', {
  get(this: WholeBodyRequest) {
    return this.isTaken || Reflect.get(IncomingMessage.prototype, 'readableEnded', this)
  }
})
