import { noBytes } from '../../../core/bytes.ts'
import { checkInput, DecodeError } from '../../../core/errors.ts'
import { mebi } from '../../../core/limits.ts'
import { sumOf } from '../../../core/lists.ts'
import { redisWordsMax } from '../limits.ts'

/** A `stranger` has not authenticated yet, and may send only small commands. */
type Sender = 'authenticated' | 'stranger'

interface ParserLimits {
  readonly wordBytesMax: number
  /** As `bytesOfWords` counts them. */
  readonly commandBytesMax: number
}

/** The words of a command as byte strings, or `tooLarge` for a command that was skipped because it exceeds a limit. */
export type ParsedCommand = string[] | 'tooLarge'

/** These five limits are those of Valkey. Beyond them, the input counts as malformed. */
const lineBytesMax = 64 * 1024
const multibulkWordsMax = 2 ** 31 - 1
const bulkBytesMax = 512 * mebi
const strangerWordsMax = 10
const strangerBulkBytesMax = 16 * 1024

/**
 * Matches a line that belongs to another protocol. A web page can make a browser send lines of the page's choice, but only
 * after the start of such a protocol. HTTP and WebSocket start with a request line.
 * TLS, STUN and TURN have control characters in their first bytes.
 */
const otherProtocol = /[^\t\r -\xff]| HTTP\/\d\.\d\r?$|^(post|host:)\s/i

const wordOverheadBytes = 64
/** When the buffer grows, it gets this multiple of its unread bytes, so that a long word is not copied for every chunk. */
const growthFactor = 1.5
const star = '*'.charCodeAt(0)
const dollar = '$'.charCodeAt(0)
const carriageReturn = '\r'.charCodeAt(0)
const lineFeed = '\n'.charCodeAt(0)
const crlfBytes = 2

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

  /** The memory of the buffer and of the incomplete command. */
  get heldBytes(): number {
    return this.#storage.length + this.#commandBytes
  }

  /** Adds bytes from the socket. The parser may keep the chunk, so the caller must not change it. */
  push(chunk: Buffer): void {
    const unreadBytes = this.#buffer.length - this.#at
    if (unreadBytes === 0) return this.#adopt(chunk, chunk.length)
    if (this.#buffer.length + chunk.length > this.#storage.length) {
      const storage = Buffer.allocUnsafeSlow(Math.ceil(growthFactor * unreadBytes) + chunk.length)
      this.#buffer.copy(storage, 0, this.#at)
      this.#adopt(storage, unreadBytes)
    }
    chunk.copy(this.#storage, this.#buffer.length)
    this.#buffer = this.#storage.subarray(0, this.#buffer.length + chunk.length)
  }

  /**
   * Returns the next command, or null if it is not complete. An empty line is a command without words.
   * Errors: DecodeError, with the text of Valkey if it has one, after which the parser is unusable.
   */
  next(sender: Sender): ParsedCommand | null {
    const command = this.#read(sender)
    if (this.#at === this.#buffer.length) this.#adopt(noBytes, 0)
    return command
  }

  /** Continues with the first `length` bytes of another storage. */
  #adopt(storage: Buffer, length: number): void {
    this.#storage = storage
    this.#buffer = length === storage.length ? storage : storage.subarray(0, length)
    this.#at = 0
  }

  #read(sender: Sender): ParsedCommand | null {
    if (this.#wordsLeft === 0) {
      if (this.#at === this.#buffer.length) return null
      if (this.#buffer[this.#at] !== star) return this.#readInline()
      const line = this.#readLine('too big mbulk count string')
      if (line === null) return null
      const count = parseLength(line.text, 'invalid multibulk length')
      checkInput(count <= multibulkWordsMax, 'invalid multibulk length')
      if (sender === 'stranger' && count > strangerWordsMax)
        throw new DecodeError('unauthenticated multibulk length')
      if (count > redisWordsMax) this.#command = 'tooLarge'
      this.#wordsLeft = Math.max(0, count)
    }
    for (; this.#wordsLeft > 0; this.#wordsLeft--) {
      this.#bulkBytes ??= this.#readBulkLength(sender)
      if (this.#bulkBytes === null || !this.#readWord(this.#bulkBytes)) return null
    }
    const command = this.#command
    this.#command = []
    this.#commandBytes = 0
    return command
  }

  #readBulkLength(sender: Sender): number | null {
    const line = this.#readLine('too big bulk count string')
    if (line === null) return null
    if (line.marker !== dollar)
      throw new DecodeError(`expected '$', got '${String.fromCharCode(line.marker)}'`)
    const bytes = parseLength(line.text, 'invalid bulk length')
    checkInput(bytes >= 0 && bytes <= bulkBytesMax, 'invalid bulk length')
    if (sender === 'stranger' && bytes > strangerBulkBytesMax)
      throw new DecodeError('unauthenticated bulk length')
    const { wordBytesMax, commandBytesMax } = this.#limits
    if (bytes > wordBytesMax || this.#commandBytes + bytes > commandBytesMax) {
      this.#command = 'tooLarge'
      this.#commandBytes = 0
    }
    return bytes
  }

  /** Reads a word and its line end, or discards its bytes if the command is too large. Returns whether the word is complete. */
  #readWord(bytes: number): boolean {
    const end = this.#at + bytes
    if (this.#command === 'tooLarge') {
      this.#at = Math.min(end, this.#buffer.length)
      this.#bulkBytes = end - this.#at
    }
    if (end + crlfBytes > this.#buffer.length) return false
    checkInput(
      this.#buffer[end] === carriageReturn && this.#buffer[end + 1] === lineFeed,
      'invalid CRLF in request'
    )
    if (this.#command !== 'tooLarge') {
      this.#command.push(this.#buffer.toString('latin1', this.#at, end))
      this.#commandBytes += bytes + wordOverheadBytes
    }
    this.#at = end + crlfBytes
    this.#bulkBytes = null
    return true
  }

  /** Reads the line that announces an array or a word: one byte as a marker, and the text of a length. */
  #readLine(tooLong: string): { marker: number; text: string } | null {
    const end = this.#find(carriageReturn, tooLong)
    if (end === null || end + crlfBytes > this.#buffer.length) return null
    checkInput(this.#buffer[end + 1] === lineFeed, 'invalid CRLF in request')
    const marker = this.#buffer.readUInt8(this.#at)
    const text = this.#buffer.toString('latin1', this.#at + 1, end)
    this.#at = end + crlfBytes
    return { marker, text }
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

  /** Returns the position of the byte that ends the current line. Errors: DecodeError with the message `tooLong`. */
  #find(byte: number, tooLong: string): number | null {
    const end = this.#buffer.indexOf(byte, this.#at)
    if ((end < 0 ? this.#buffer.length : end) - this.#at > lineBytesMax)
      throw new DecodeError(tooLong)
    return end < 0 ? null : end
  }
}

/** Parses an integer without a plus sign or leading zeros. Errors: DecodeError with the message `problem`. */
function parseLength(text: string, problem: string): number {
  checkInput(/^(0|-?[1-9]\d{0,17})$/.test(text), problem)
  return Number(text)
}

/** Matches the next piece of an inline command. Pieces without blanks between them form one word. */
const inlinePiece = new RegExp(
  [
    String.raw`(?<blanks>[ \t\r]+)`,
    String.raw`(?<plain>[^ \t\r"']+)`,
    String.raw`"(?<doubleQuoted>(?:[^"\\]|\\.)*)"`,
    String.raw`'(?<singleQuoted>(?:[^'\\]|\\'|\\(?!'))*)'`,
    // Only a quote that is not closed is left.
    '.'
  ].join('|'),
  'gs'
)
const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' }

/** Splits an inline command into its words. Errors: DecodeError. */
function splitInline(line: string): string[] {
  const words: string[] = []
  let word: string | null = null
  for (const { groups = {} } of line.matchAll(inlinePiece)) {
    if (groups['blanks'] === undefined) word = (word ?? '') + textOfPiece(groups)
    else if (word !== null) {
      words.push(word)
      word = null
    }
  }
  if (word !== null) words.push(word)
  return words
}

function textOfPiece({
  plain,
  singleQuoted,
  doubleQuoted
}: Record<string, string | undefined>): string {
  if (plain !== undefined) return plain
  if (singleQuoted !== undefined) return singleQuoted.replaceAll("\\'", "'")
  checkInput(doubleQuoted !== undefined, 'unbalanced quotes in request')
  return doubleQuoted.replace(/\\(x[\da-fA-F]{2}|.)/gs, (_whole, code: string) => unescaped(code))
}

/** `code` follows a backslash. It is one character, or `x` and two hexadecimal digits. */
function unescaped(code: string): string {
  if (code.length === 1) return escapes[code] ?? code
  return String.fromCharCode(Number.parseInt(code.slice(1), 16))
}
