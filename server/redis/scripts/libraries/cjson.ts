/**
 * The library `cjson`: https://valkey.io/topics/lua-api/#cjson-library. JavaScript's `JSON` does not fit, because this
 * library works on bytes, accepts more numbers, and has its own messages.
 */
import { latin1Of } from '../../../../core/bytes.ts'
import type { HostFunction, LuaLibrary, LuaStack } from '../lua-stack.ts'

/** The deepest nesting, whatever a script sets. */
const depthMax = 200
const int32Max = 2 ** 31 - 1

/** A setting that a script reads and changes through an argument of a function. */
interface Setting {
  /** Takes the argument unless it is absent, and pushes the value. */
  exchange(stack: LuaStack, index: number): void
}

class IntegerSetting implements Setting {
  value: number
  readonly #min: number
  readonly #max: number

  constructor(value: number, min: number, max: number) {
    this.value = value
    this.#min = min
    this.#max = max
  }

  exchange(stack: LuaStack, index: number): void {
    const value = stack.integerAt(index, this.value)
    if (!(value >= this.#min && value <= this.#max))
      stack.failArgument(1, `expected integer between ${this.#min} and ${this.#max}`)
    this.value = value
    stack.pushNumber(value)
  }
}

/** A script writes `on` and `off` as words or as booleans. */
class ChoiceSetting<Extra extends string = never> implements Setting {
  value: 'on' | 'off' | Extra
  readonly #choices: readonly ('on' | 'off' | Extra)[]

  constructor(value: 'on' | 'off', extra: readonly Extra[] = []) {
    this.value = value
    this.#choices = ['on', 'off', ...extra]
  }

  exchange(stack: LuaStack, index: number): void {
    if (stack.typeAt(index) === 'boolean') this.value = stack.booleanAt(index) ? 'on' : 'off'
    else if (!stack.isAbsent(index)) {
      const word = stack.stringAt(index)
      const choice = this.#choices.find((known) => known === word)
      this.value = choice ?? stack.failArgument(index, `invalid option '${word}'`)
    }
    if (this.value === 'on' || this.value === 'off') stack.pushBoolean(this.value === 'on')
    else stack.pushString(this.value)
  }
}

/** Makes a function that has one argument and one result for each setting. */
function configure(...settings: Setting[]): HostFunction {
  return (stack) => {
    const { length } = settings
    if (stack.top > length) stack.failArgument(length + 1, 'found too many arguments')
    stack.truncate(length)
    for (const [i, setting] of settings.entries()) setting.exchange(stack, i + 1)
    return length
  }
}

const escapes: Readonly<Record<string, string>> = {
  '"': '\\"',
  '\\': '\\\\',
  '/': '\\/',
  '\b': '\\b',
  '\f': '\\f',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t'
}
const unescapes = new Map(Object.entries(escapes).map(([plain, escaped]) => [escaped, plain]))

function quote(text: string): string {
  const escaped = text.replace(
    /["\\/]|[^ -~\x80-\xff]/g,
    (plain) => escapes[plain] ?? `\\u${plain.charCodeAt(0).toString(16).padStart(4, '0')}`
  )
  return `"${escaped}"`
}

/** The library with its settings, for one run of a script. */
export class Cjson {
  readonly #sparseAsObject = new ChoiceSetting('off')
  /** An array is too sparse if its length exceeds both this many times its items and `#sparseSafeLength`. */
  readonly #sparseRatio = new IntegerSetting(2, 0, int32Max)
  readonly #sparseSafeLength = new IntegerSetting(10, 0, int32Max)
  readonly #encodeDepth = new IntegerSetting(depthMax, 1, int32Max)
  readonly #decodeDepth = new IntegerSetting(depthMax, 1, int32Max)
  readonly #precision = new IntegerSetting(14, 1, 14)
  readonly #encodeInvalidNumbers = new ChoiceSetting('off', ['null'])
  readonly #decodeInvalidNumbers = new ChoiceSetting('on')

  readonly functions: LuaLibrary = {
    encode: (stack) => {
      if (stack.top !== 1) stack.failArgument(1, 'expected 1 argument')
      stack.pushString(this.#encode(stack, 1, 1))
      return 1
    },
    decode: (stack) => {
      if (stack.top !== 1) stack.failArgument(1, 'expected 1 argument')
      new JsonParser(stack, stack.stringAt(1), {
        depthMax: Math.min(this.#decodeDepth.value, depthMax),
        allowsInvalidNumbers: this.#decodeInvalidNumbers.value === 'on'
      }).pushDocument()
      return 1
    },
    encode_sparse_array: configure(this.#sparseAsObject, this.#sparseRatio, this.#sparseSafeLength),
    encode_max_depth: configure(this.#encodeDepth),
    decode_max_depth: configure(this.#decodeDepth),
    encode_number_precision: configure(this.#precision),
    encode_invalid_numbers: configure(this.#encodeInvalidNumbers),
    decode_invalid_numbers: configure(this.#decodeInvalidNumbers),
    // This setting has no effect on the results.
    encode_keep_buffer: configure(new ChoiceSetting('on'))
  }

  #encode(stack: LuaStack, index: number, depth: number): string {
    const type = stack.typeAt(index)
    if (type === 'nil' || type === 'userdata') return 'null'
    if (type === 'boolean') return String(stack.booleanAt(index))
    if (type === 'number') return this.#encodeNumber(stack, stack.numberAt(index))
    if (type === 'string') return quote(stack.stringAt(index))
    if (type !== 'table') stack.fail(`Cannot serialise ${type}: type not supported`)
    if (depth > Math.min(this.#encodeDepth.value, depthMax))
      stack.fail(`Cannot serialise, excessive nesting (${depth})`)
    const encodeItem = (item: number) => this.#encode(stack, item, depth + 1)
    const length = this.#arrayLength(stack, index)
    if (length !== null) return `[${stack.mapItems(index, length, encodeItem).join(',')}]`
    const entries = stack.mapEntries(
      index,
      (key, value) => `${this.#encodeKey(stack, key)}:${encodeItem(value)}`
    )
    return `{${entries.join(',')}}`
  }

  /** Returns null for a table that is encoded as an object. */
  #arrayLength(stack: LuaStack, table: number): number | null {
    const shape = stack.arrayShapeOf(table)
    if (shape === null || shape.count === 0) return null
    const ratio = this.#sparseRatio.value
    const lengthMax = Math.max(ratio * shape.count, this.#sparseSafeLength.value)
    if (ratio === 0 || shape.highest <= lengthMax) return shape.highest
    if (this.#sparseAsObject.value === 'on') return null
    return stack.fail('Cannot serialise table: excessively sparse array')
  }

  #encodeKey(stack: LuaStack, key: number): string {
    const type = stack.typeAt(key)
    if (type === 'string') return quote(stack.stringAt(key))
    if (type === 'number') return quote(this.#encodeNumber(stack, stack.numberAt(key)))
    return stack.fail(`Cannot serialise ${type}: table key must be a number or string`)
  }

  #encodeNumber(stack: LuaStack, number: number): string {
    if (!Number.isFinite(number)) {
      const { value } = this.#encodeInvalidNumbers
      if (value === 'off') stack.fail('Cannot serialise number: must not be NaN or Inf')
      if (value === 'null') return 'null'
      if (Number.isNaN(number)) return 'nan'
    }
    const isPrintedInFull =
      Number.isInteger(number) && Math.abs(number) < 10 ** this.#precision.value
    if (isPrintedInFull) return Object.is(number, -0) ? '-0' : String(number)
    const { top } = stack
    stack.pushOriginal('format')
    stack.pushString(`%.${this.#precision.value}g`)
    stack.pushNumber(number)
    stack.call(2, 1)
    const text = stack.stringAt(top + 1)
    stack.truncate(top)
    return text
  }
}

interface ParserLimits {
  readonly depthMax: number
  /** Allows what C's `strtod` reads and JSON forbids, such as `+1`, `01`, `0x1f`, `inf` and `nan`. */
  readonly allowsInvalidNumbers: boolean
}

/** The names of the tokens appear in errors. */
const punctuation = {
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ':': 'T_COLON',
  ',': 'T_COMMA',
  '\0': 'T_END'
} as const

type Token =
  | { readonly name: (typeof punctuation)[keyof typeof punctuation] | 'T_NULL' }
  | { readonly name: 'T_STRING'; readonly value: string }
  | { readonly name: 'T_NUMBER'; readonly value: number }
  | { readonly name: 'T_BOOLEAN'; readonly value: boolean }
  | { readonly name: 'T_ERROR'; readonly problem: string }

const punctuationNames = new Map(Object.entries(punctuation))
const whitespace = /[ \t\n\r]*/y
const keyword = /true|false|null/y
const plainCharacters = /[^"\\\0]*/y
const invalidNumberStart = /\+|-?(0[\dx]|inf|nan)/iy
const anyNumber = /[-+]?(inf(inity)?|nan|0x[\da-f]+|(\d+\.?\d*|\.\d+)(e[-+]?\d+)?)/iy
/** A surrogate pair, or one code unit that is not a surrogate. */
const unicodeEscape =
  /\\u[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2}|\\u(?![dD][89a-fA-F])[\da-fA-F]{4}/y

/** Parses one text, and pushes its value. */
class JsonParser {
  readonly #stack: LuaStack
  readonly #text: string
  readonly #limits: ParserLimits
  #offset = 0
  /** The offset that an error reports. */
  #tokenOffset = 0

  constructor(stack: LuaStack, text: string, limits: ParserLimits) {
    this.#stack = stack
    this.#text = text
    this.#limits = limits
  }

  pushDocument(): void {
    if (this.#text.length >= 2 && this.#text.slice(0, 2).includes('\0'))
      this.#stack.fail('JSON parser does not support UTF-16 or UTF-32')
    this.#pushValue(this.#next(), 1)
    const token = this.#next()
    if (token.name !== 'T_END') this.#fail('the end', token)
  }

  #pushValue(token: Token, depth: number): void {
    const stack = this.#stack
    if (token.name === 'T_STRING') stack.pushString(token.value)
    else if (token.name === 'T_NUMBER') stack.pushNumber(token.value)
    else if (token.name === 'T_BOOLEAN') stack.pushBoolean(token.value)
    else if (token.name === 'T_NULL') stack.pushNull()
    else if (token.name === 'T_OBJ_BEGIN') this.#pushObject(depth)
    else if (token.name === 'T_ARR_BEGIN') this.#pushArray(depth)
    else this.#fail('value', token)
  }

  #pushObject(depth: number): void {
    const table = this.#pushTable(depth)
    let key = this.#next()
    if (key.name === 'T_OBJ_END') return
    for (;;) {
      if (key.name !== 'T_STRING') this.#fail('object key string', key)
      this.#stack.pushString(key.value)
      const colon = this.#next()
      if (colon.name !== 'T_COLON') this.#fail('colon', colon)
      this.#pushValue(this.#next(), depth + 1)
      this.#stack.setEntry(table)
      const separator = this.#next()
      if (separator.name === 'T_OBJ_END') return
      if (separator.name !== 'T_COMMA') this.#fail('comma or object end', separator)
      key = this.#next()
    }
  }

  #pushArray(depth: number): void {
    const table = this.#pushTable(depth)
    let item = this.#next()
    if (item.name === 'T_ARR_END') return
    for (let position = 1; ; position++) {
      this.#pushValue(item, depth + 1)
      this.#stack.setItem(table, position)
      const separator = this.#next()
      if (separator.name === 'T_ARR_END') return
      if (separator.name !== 'T_COMMA') this.#fail('comma or array end', separator)
      item = this.#next()
    }
  }

  #pushTable(depth: number): number {
    if (depth <= this.#limits.depthMax) return this.#stack.pushTable()
    return this.#stack.fail(
      `Found too many nested data structures (${depth}) at character ${this.#offset}`
    )
  }

  #next(): Token {
    this.#take(whitespace)
    this.#tokenOffset = this.#offset
    const first = this.#text[this.#offset] ?? '\0'
    const name = punctuationNames.get(first)
    if (name !== undefined) {
      this.#offset++
      return { name }
    }
    if (first === '"') return this.#string()
    const word = this.#take(keyword)
    if (word === 'null') return { name: 'T_NULL' }
    if (word !== null) return { name: 'T_BOOLEAN', value: word === 'true' }
    return this.#number(first)
  }

  #number(first: string): Token {
    const startsAsJson = /[-\d]/.test(first)
    const isInvalid = this.#peek(invalidNumberStart) !== null
    const isAllowed = isInvalid ? this.#limits.allowsInvalidNumbers : startsAsJson
    if (!isAllowed) return this.#error(startsAsJson ? 'invalid number' : 'invalid token')
    const text = this.#take(anyNumber)
    if (text === null) return this.#error('invalid number')
    const magnitude = /inf/i.test(text) ? Infinity : Number(text.replace(/^[-+]/, ''))
    return { name: 'T_NUMBER', value: first === '-' ? -magnitude : magnitude }
  }

  #string(): Token {
    this.#offset++
    let value = ''
    for (;;) {
      value += this.#take(plainCharacters)
      const pair = this.#text.slice(this.#offset, this.#offset + 2)
      if (pair.startsWith('"')) break
      if (!pair.startsWith('\\')) return this.#error('unexpected end of string')
      if (pair === '\\u') {
        const escaped = this.#take(unicodeEscape)
        if (escaped === null) return this.#error('invalid unicode escape code')
        const units = escaped
          .split('\\u')
          .slice(1)
          .map((hex) => Number.parseInt(hex, 16))
        value += latin1Of(Buffer.from(String.fromCharCode(...units), 'utf8'))
      } else {
        const plain = unescapes.get(pair)
        if (plain === undefined) return this.#error('invalid escape code')
        value += plain
        this.#offset += pair.length
      }
    }
    this.#offset++
    return { name: 'T_STRING', value }
  }

  /** Returns the match of a sticky pattern at the current offset. */
  #peek(pattern: RegExp): string | null {
    pattern.lastIndex = this.#offset
    return pattern.exec(this.#text)?.[0] ?? null
  }

  #take(pattern: RegExp): string | null {
    const match = this.#peek(pattern)
    if (match !== null) this.#offset += match.length
    return match
  }

  #error(problem: string): Token {
    this.#tokenOffset = this.#offset
    return { name: 'T_ERROR', problem }
  }

  #fail(expected: string, token: Token): never {
    const found = token.name === 'T_ERROR' ? token.problem : token.name
    return this.#stack.fail(
      `Expected ${expected} but found ${found} at character ${this.#tokenOffset + 1}`
    )
  }
}
