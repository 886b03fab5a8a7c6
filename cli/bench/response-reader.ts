import { DecodeError } from '../../core/errors.ts'

const headBytesMax = 64 * 1024

const contentLengthPattern = /\r\ncontent-length:[ \t]*(\d+)/i
const connectionClosePattern = /\r\nconnection:[ \t]*close/i
const causalContextPattern = /\r\ncausal-context:[ \t]*([^\r]*)/i

/** Parses HTTP/1.1 responses that arrive in pieces of any size. It counts body bytes without keeping them. */
export class ResponseReader {
  status = 0
  bodyBytes = 0
  keepAlive = true
  #head = ''
  #headComplete = false
  #bodyBytesLeft = 0

  /** Consumes `length` bytes and returns whether the response is complete. Throws DecodeError if it is malformed. */
  receive(bytes: Buffer, length: number): boolean {
    if (this.#headComplete) return this.#receiveBody(length)
    const head = this.#head + bytes.toString('latin1', 0, length)
    const end = head.indexOf('\r\n\r\n')
    if (end < 0) {
      if (head.length > headBytesMax) throw new DecodeError('a response head larger than 64 KiB')
      this.#head = head
      return false
    }
    const received = this.#head.length + length - end - 4
    this.#head = head.slice(0, end)
    this.#headComplete = true
    this.#parseHead()
    return this.#receiveBody(received)
  }

  /** Returns the context of the response; empty if it has none. */
  causalContext(): string {
    return causalContextPattern.exec(this.#head)?.[1] ?? ''
  }

  /** Prepares for the next response. */
  reset(): void {
    this.#head = ''
    this.#headComplete = false
  }

  #parseHead(): void {
    const head = this.#head
    this.status = Number(head.slice(9, 12))
    if (!head.startsWith('HTTP/1.1 ') || !(this.status >= 200 && this.status <= 599)) {
      throw new DecodeError('not a final HTTP/1.1 response')
    }
    this.keepAlive = !connectionClosePattern.test(head)
    const contentLength = contentLengthPattern.exec(head)?.[1]
    if (this.status === 204 || this.status === 304) {
      this.bodyBytes = 0
    } else if (contentLength === undefined) {
      throw new DecodeError('a response without Content-Length')
    } else {
      this.bodyBytes = Number(contentLength)
    }
    this.#bodyBytesLeft = this.bodyBytes
  }

  #receiveBody(length: number): boolean {
    this.#bodyBytesLeft -= length
    if (this.#bodyBytesLeft < 0) {
      throw new DecodeError('more bytes than the response announced')
    }
    return this.#bodyBytesLeft === 0
  }
}
