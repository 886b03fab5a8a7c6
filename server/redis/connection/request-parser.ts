import { noBytes } from '../../../core/bytes.ts'
import { checkInput, DecodeError } from '../../../core/errors.ts'
import { mebi, redisWordsMax } from '../../../core/limits.ts'
import { sumOf } from '../../../core/lists.ts'

export interface ParserLimits {
  readonly wordBytesMax: number
  /** As `bytesOfWords` counts them. */
  readonly commandBytesMax: number
}

/** The words of a command as byte strings, or `tooLarge` for a command that was skipped because it exceeds a limit. */
export type ParsedCommand = string[] | 'tooLarge'

/** These four limits are those of Valkey. Beyond them, the input counts as malformed. */
const lineBytesMax = 64 * 1024
const bulkBytesMax = 512 * mebi
const strangerWordsMax = 10
const strangerBulkBytesMax = 16 * 1024

/**
 * A web page can make a browser send lines of the page's choice, but only after the start of another protocol. HTTP and
 * WebSocket start with a request line. TLS, STUN and TURN have control characters in their first bytes.
 */
const otherProtocol = /[^\t\r -\xff]| HTTP\/\d\.\d\r?$|^(post|host:)\s/i

const wordOverheadBytes = 64
const [star, dollar, carriageReturn, lineFeed] = [0x2a, 0x24, 0x0d, 0x0a]

/** The memory that a parsed command takes. */
export function bytesOfWords(words: readonly string[]): number {
  return sumOf(words, (word) => word.length + wordOverheadBytes)
}

/**
 * Splits a client's bytes into commands, which are arrays of bulk strings or inline lines. Requests are the same in
 * RESP2 and RESP3. An announced length allocates nothing. A method that returns null needs more bytes.
 */
export class RequestParser {
  readonly #limits: ParserLimits
  /** The unread bytes are `#buffer[#at..]`. `#storage` starts with `#buffer`, and may have room after it. */
  #buffer: Buffer = noBytes
  #storage: Buffer = noBytes
  #at = 0
  #command: ParsedCommand = []
  #commandBytes = 0
  #wordsLeft = 0
  /** The unread bytes of the current word; null before its length. */
  #bulkBytes: number | null = null

  constructor(limits: ParserLimits) {
    this.#limits = limits
  }

  get heldBytes(): number {
    return this.#storage.length + this.#commandBytes
  }

  push(chunk: Buffer): void {
    const unreadBytes = this.#buffer.length - this.#at
    if (unreadBytes === 0) return this.#adopt(chunk, chunk.length)
    if (this.#buffer.length + chunk.length > this.#storage.length) {
      const storage = Buffer.allocUnsafeSlow(Math.ceil(1.5 * unreadBytes) + chunk.length)
      this.#adopt(storage, this.#buffer.copy(storage, 0, this.#at))
    }
    const { length } = this.#buffer
    this.#buffer = this.#storage.subarray(0, length + chunk.copy(this.#storage, length))
  }

  /**
   * Returns the next command, or null if it is not complete. An empty line is a command without words.
   * Errors: DecodeError, with the text of Valkey if it has one, after which the parser is unusable.
   */
  next(isAuthenticated: boolean): ParsedCommand | null {
    const command = this.#read(isAuthenticated)
    if (this.#at === this.#buffer.length) this.#adopt(noBytes, 0)
    return command
  }

  #adopt(storage: Buffer, length: number): void {
    this.#storage = storage
    this.#buffer = length === storage.length ? storage : storage.subarray(0, length)
    this.#at = 0
  }

  #read(isAuthenticated: boolean): ParsedCommand | null {
    if (this.#wordsLeft === 0) {
      if (this.#at === this.#buffer.length) return null
      if (this.#buffer[this.#at] !== star) return this.#readInline()
      const count = this.#readLength('too big mbulk count string')
      if (count === null) return null
      checkInput(count < 2 ** 31, 'invalid multibulk length')
      if (!isAuthenticated && count > strangerWordsMax)
        throw new DecodeError('unauthenticated multibulk length')
      if (count > redisWordsMax) this.#command = 'tooLarge'
      this.#wordsLeft = Math.max(0, count)
    }
    for (; this.#wordsLeft > 0; this.#wordsLeft--) {
      this.#bulkBytes ??= this.#readBulkLength(isAuthenticated)
      if (this.#bulkBytes === null || !this.#readWord(this.#bulkBytes)) return null
    }
    const command = this.#command
    this.#command = []
    this.#commandBytes = 0
    return command
  }

  #readBulkLength(isAuthenticated: boolean): number | null {
    const marker = this.#buffer[this.#at] ?? dollar
    const bytes = this.#readLength('too big bulk count string')
    if (bytes === null) return null
    if (marker !== dollar)
      throw new DecodeError(`expected '$', got '${String.fromCharCode(marker)}'`)
    checkInput(bytes >= 0 && bytes <= bulkBytesMax, 'invalid bulk length')
    if (!isAuthenticated && bytes > strangerBulkBytesMax)
      throw new DecodeError('unauthenticated bulk length')
    const { wordBytesMax, commandBytesMax } = this.#limits
    if (bytes > wordBytesMax || this.#commandBytes + bytes > commandBytesMax) {
      this.#command = 'tooLarge'
      this.#commandBytes = 0
    }
    return bytes
  }

  /** Returns whether the word is complete. */
  #readWord(bytes: number): boolean {
    const end = this.#at + bytes
    if (this.#command === 'tooLarge') {
      this.#at = Math.min(end, this.#buffer.length)
      this.#bulkBytes = end - this.#at
    }
    if (end + 2 > this.#buffer.length) return false
    checkInput(
      this.#buffer[end] === carriageReturn && this.#buffer[end + 1] === lineFeed,
      'invalid CRLF in request'
    )
    if (this.#command !== 'tooLarge') {
      this.#command.push(this.#buffer.toString('latin1', this.#at, end))
      this.#commandBytes += bytes + wordOverheadBytes
    }
    this.#at = end + 2
    this.#bulkBytes = null
    return true
  }

  /** Reads a line with a marker and a number. Returns NaN for any other line. */
  #readLength(tooLong: string): number | null {
    const end = this.#find(carriageReturn, tooLong)
    if (end === null || end + 2 > this.#buffer.length) return null
    checkInput(this.#buffer[end + 1] === lineFeed, 'invalid CRLF in request')
    const digits = this.#buffer.toString('latin1', this.#at + 1, end)
    this.#at = end + 2
    return /^(0|-?[1-9]\d{0,17})$/.test(digits) ? Number(digits) : NaN
  }

  #readInline(): string[] | null {
    const end = this.#find(lineFeed, 'too big inline request')
    if (end === null) return null
    const line = this.#buffer.toString('latin1', this.#at, end)
    if (otherProtocol.test(line))
      throw new DecodeError(
        'this port serves Redis clients, and the request looks like HTTP or TLS'
      )
    this.#at = end + 1
    return splitInline(line)
  }

  #find(byte: number, tooLong: string): number | null {
    const end = this.#buffer.indexOf(byte, this.#at)
    if ((end < 0 ? this.#buffer.length : end) - this.#at > lineBytesMax)
      throw new DecodeError(tooLong)
    return end < 0 ? null : end
  }
}

/** Blanks, plain text, text in double quotes, text in single quotes, or a quote that is not closed. */
const inlinePiece = /([ \t\r]+)|([^ \t\r"']+)|"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\'|\\(?!'))*)'|./gs
const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' }

function splitInline(line: string): string[] {
  const words: string[] = []
  let isInWord = false
  for (const [, blanks, plain, double, single] of line.matchAll(inlinePiece)) {
    const text =
      plain ??
      single?.replaceAll("\\'", "'") ??
      double?.replace(/\\(x[\da-fA-F]{2}|.)/gs, unescaped)
    if (text === undefined) {
      checkInput(blanks !== undefined, 'unbalanced quotes in request')
    } else if (isInWord) words[words.length - 1] += text
    else words.push(text)
    isInWord = text !== undefined
  }
  return words
}

function unescaped(_whole: string, code: string): string {
  return code.length === 1 ? (escapes[code] ?? code) : String.fromCharCode(Number(`0${code}`))
}
