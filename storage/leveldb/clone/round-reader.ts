import { Type } from 'typebox'
import { Check } from 'typebox/value'
import { noBytes } from '../../../core/bytes.ts'
import { checkInput, DecodeError } from '../../../core/errors.ts'
import { mebi } from '../../../core/limits.ts'
import type { RoundFile, RoundHead } from './send-round.ts'

const whole = Type.Integer({ minimum: 0 })
/** The pattern keeps a name from leading out of the directory. */
const fileSchema = Type.Object({
  name: Type.String({ pattern: '^([0-9]{6,15}\\.(ldb|log|values)|MANIFEST-[0-9]{6,15})$' }),
  size: whole
})
const headSchema = Type.Object({
  opening: Type.String(),
  clusterId: Type.String(),
  featureLevel: whole,
  synced: whole,
  tables: Type.Array(fileSchema)
})
/** A head of this length lists more than a million tables. */
const lineBytesMax = 64 * mebi

/** Parses what `sendRound` has yielded. Errors of all methods: DecodeError; those of the chunks. */
export class RoundReader {
  readonly #chunks: AsyncIterator<Uint8Array>
  #rest: Uint8Array = noBytes

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]()
  }

  async head(): Promise<RoundHead> {
    const head = await this.#line()
    if (Check(headSchema, head)) return head
    throw new DecodeError('the answer is not a round of a clone')
  }

  /** Returns the file whose bytes follow, or null at the end of the round. */
  async nextFile(): Promise<RoundFile | null> {
    if (!(await this.#hasMore())) return null
    const file = await this.#line()
    if (Check(fileSchema, file)) return file
    throw new DecodeError('the round has something that is not a file of a database')
  }

  async *bytes(size: number): AsyncGenerator<Uint8Array> {
    for (let left = size; left > 0;) {
      checkInput(await this.#hasMore(), 'the round ends within a file')
      const chunk = this.#take(left)
      left -= chunk.length
      yield chunk
    }
  }

  /** Returns the JSON value of the next line, or null if it has none. */
  async #line(): Promise<unknown> {
    const parts: Uint8Array[] = []
    for (let length = 0, end = -1; end < 0;) {
      if (length > lineBytesMax || !(await this.#hasMore())) return null
      end = this.#rest.indexOf(0x0a)
      length += this.#rest.length
      parts.push(this.#take(end < 0 ? Infinity : end + 1))
    }
    try {
      return JSON.parse(Buffer.concat(parts).toString())
    } catch {
      return null
    }
  }

  async #hasMore(): Promise<boolean> {
    while (this.#rest.length === 0) {
      const next = await this.#chunks.next()
      if (next.done) return false
      this.#rest = next.value
    }
    return true
  }

  #take(bytesMax: number): Uint8Array {
    const taken = this.#rest.subarray(0, bytesMax)
    this.#rest = this.#rest.subarray(taken.length)
    return taken
  }
}
