import { assert } from '../../../core/assert.ts'
import { latin1Bytes, latin1Of } from '../../../core/bytes.ts'
import { type LuaModule, nullPointer, type Pointer } from './lua-api.ts'
import { ScriptStopped } from './script-job.ts'

/** A function that Lua can call. It finds its arguments on the stack, pushes its results, and returns their number. */
export type HostFunction = (stack: LuaStack) => number
export type LuaLibrary = Readonly<Record<string, HostFunction>>

/** The names of Lua's types, in the order of their codes. */
const types = [
  'nil',
  'boolean',
  'userdata',
  'number',
  'string',
  'table',
  'function',
  'userdata',
  'thread'
] as const
export type LuaType = (typeof types)[number] | 'no value'

const registryIndex = -10_000
const globalsIndex = -10_002
/** The positions in the registry at which `saveOriginals` keeps functions of Lua's string library. */
const originals = { byte: 1, format: 2 } as const
/** The free slots that Lua guarantees to a C function. */
const spareSlots = 20
/** A string is read in pieces, because each byte takes one of the 8000 slots of a stack. */
const readPieceBytes = 4096
/** A string is pushed in pieces, because Emscripten copies each one to the C stack. */
const pushPieceBytes = 65_536
/** A small table can refer to one string or table many times, so the limit on Lua's memory does not bound what is read. */
const readMibMax = 64
/** What one value counts towards that limit, in addition to its text. */
const valueBytes = 32

/**
 * The stack of one call between Lua and TypeScript. An index counts from 1 at the bottom, and every string is a byte
 * string. Tables are accessed without their metamethods, so a conversion never runs code of the script.
 */
export class LuaStack {
  readonly #lua: LuaModule
  readonly #state: Pointer
  #readBytes = 0

  constructor(lua: LuaModule, state: Pointer) {
    this.#lua = lua
    this.#state = state
  }

  /** The index of the value on top, which is also the number of values. */
  get top(): number {
    return this.#lua.lua_gettop(this.#state)
  }

  /** Removes all values above the index. */
  truncate(index: number): void {
    this.#lua.lua_settop(this.#state, index)
  }

  /** Pops a value, and stores it at the index. */
  replace(index: number): void {
    this.#lua.lua_replace(this.#state, index)
  }

  /** Makes room for the values that one step of a loop or one level of a recursion pushes. */
  reserve(slots = spareSlots): void {
    if (this.#lua.lua_checkstack(this.#state, slots) === 0) this.fail('stack overflow')
  }

  typeAt(index: number): LuaType {
    const code: number = this.#lua.lua_type(this.#state, index)
    return types[code] ?? 'no value'
  }

  /** Tells whether an optional argument was left out or is nil. */
  isAbsent(index: number): boolean {
    return index > this.top || this.typeAt(index) === 'nil'
  }

  /** Tells whether the value is a number, or a string that Lua converts to one. */
  isNumeric(index: number): boolean {
    return this.#lua.lua_isnumber(this.#state, index) !== 0
  }

  /** Tells whether the value is a string, or a number, which Lua converts to one. */
  isText(index: number): boolean {
    const type = this.typeAt(index)
    return type === 'string' || type === 'number'
  }

  booleanAt(index: number): boolean {
    return this.#lua.lua_toboolean(this.#state, index) !== 0
  }

  /** Raises Lua's error for a bad argument if the index has no value. */
  requireValue(index: number): void {
    this.#lua.luaL_checkany(this.#state, index)
  }

  /** Raises Lua's error for a bad argument unless the value is text. A number becomes a string in place. */
  requireText(index: number): void {
    // The package's own binding would decode the string.
    const args = [this.#state, index, nullPointer]
    this.#lua.module.ccall('luaL_checklstring', null, ['number', 'number', 'number'], args)
  }

  /** Raises Lua's error for a bad argument unless the value is numeric. */
  numberAt(index: number): number {
    return this.#lua.luaL_checknumber(this.#state, index)
  }

  /** Reads an optional argument, and drops its fraction. */
  integerAt(index: number, fallback: number): number {
    return this.isAbsent(index) ? fallback : Math.trunc(this.numberAt(index))
  }

  /** Reads a value that passes `requireText`. */
  stringAt(index: number): string {
    this.requireText(index)
    const length = this.#lua.lua_objlen(this.#state, index)
    this.#countRead(length)
    return this.#asciiAt(index) ?? this.#bytesAt(index, length)
  }

  /** Reads a string in one call, or returns null. Emscripten decodes UTF-8 up to a zero byte, so the result is verified. */
  #asciiAt(index: number): string | null {
    const { top } = this
    const text = this.#lua.lua_tolstring(this.#state, index, nullPointer)
    if (Buffer.byteLength(text) !== text.length) return null
    this.reserve()
    this.pushString(text)
    const isExact = this.#lua.lua_rawequal(this.#state, index, top + 1) !== 0
    this.truncate(top)
    return isExact ? text : null
  }

  /** Reads any string. Lua prints its bytes as hexadecimal digits, which takes far fewer calls than reading each one. */
  #bytesAt(index: number, length: number): string {
    const { top } = this
    let text = ''
    for (let start = 0; start < length; start += readPieceBytes) {
      const count = Math.min(readPieceBytes, length - start)
      this.pushOriginal('format')
      this.pushString('%02x'.repeat(count))
      this.pushOriginal('byte')
      this.pushCopy(index)
      this.pushNumber(start + 1)
      this.pushNumber(start + count)
      this.call(3, count)
      this.call(1 + count, 1)
      const digits = this.#lua.lua_tolstring(this.#state, top + 1, nullPointer)
      text += latin1Of(Buffer.from(digits, 'hex'))
      this.truncate(top)
    }
    return text
  }

  #countRead(textBytes: number): void {
    this.#readBytes += valueBytes + textBytes
    if (this.#readBytes > readMibMax * 2 ** 20)
      throw new ScriptStopped(`it converts a value of more than ${readMibMax} MiB`)
  }

  /** Pushes a field of a table, and returns its index. */
  pushField(table: number, name: string): number {
    this.reserve()
    this.pushString(name)
    this.#lua.lua_rawget(this.#state, table)
    return this.top
  }

  /** Maps the items of a table from 1 to `length`. The callback gets the index of each item on the stack. */
  mapItems<T>(table: number, length: number, read: (item: number) => T): T[] {
    const { top } = this
    const results: T[] = []
    this.reserve()
    for (let position = 1; position <= length; position++) {
      this.#countRead(0)
      this.#lua.lua_rawgeti(this.#state, table, position)
      results.push(read(top + 1))
      this.truncate(top)
    }
    return results
  }

  /** Counts the items of a table before its first nil. */
  countItems(table: number): number {
    const { top } = this
    for (let count = 0; ; count++) {
      this.#lua.lua_rawgeti(this.#state, table, count + 1)
      const isEnd = this.isAbsent(top + 1)
      this.truncate(top)
      if (isEnd) return count
    }
  }

  /** Maps all entries of a table. The callback gets the indexes of each key and its value on the stack. */
  mapEntries<T>(table: number, read: (key: number, value: number) => T): T[] {
    const { top } = this
    const [cursor, value, key] = [top + 1, top + 2, top + 3]
    const results: T[] = []
    this.reserve()
    this.pushNil()
    while (this.#lua.lua_next(this.#state, table) !== 0) {
      this.#countRead(0)
      // The callback gets a copy, because reading a number as a string would change the key that `next` continues from.
      this.pushCopy(cursor)
      results.push(read(key, value))
      this.truncate(cursor)
    }
    return results
  }

  /** Returns the number of a table's keys and the highest one, or null unless all keys are positive integers. */
  arrayShapeOf(table: number): { count: number; highest: number } | null {
    const keys = this.mapEntries(table, (key) =>
      this.typeAt(key) === 'number' ? this.numberAt(key) : null
    )
    let highest = 0
    for (const key of keys) {
      if (key === null || !Number.isInteger(key) || key < 1) return null
      highest = Math.max(highest, key)
    }
    return { count: keys.length, highest }
  }

  pushNil(): void {
    this.#lua.lua_pushnil(this.#state)
  }

  /** Pushes `cjson.null`, which is the only userdata that a script can have. */
  pushNull(): void {
    this.#lua.lua_pushlightuserdata(this.#state, nullPointer)
  }

  pushBoolean(value: boolean): void {
    this.#lua.lua_pushboolean(this.#state, Number(value))
  }

  pushNumber(value: number): void {
    this.#lua.lua_pushnumber(this.#state, value)
  }

  pushString(text: string): void {
    const pieceCount = Math.ceil(text.length / pushPieceBytes)
    if (pieceCount > 1) this.reserve(pieceCount + 1)
    for (let start = 0; start < text.length; start += pushPieceBytes) {
      const piece = latin1Bytes(text.slice(start, start + pushPieceBytes))
      const args = [this.#state, piece, piece.length]
      this.#lua.module.ccall('lua_pushlstring', null, ['number', 'array', 'number'], args)
    }
    if (pieceCount !== 1) this.#lua.lua_concat(this.#state, pieceCount)
  }

  /** Pushes a C function with one upvalue. */
  pushClosure(callback: Pointer, upvalue: number): void {
    this.pushNumber(upvalue)
    this.#lua.lua_pushcclosure(this.#state, callback, 1)
  }

  pushCopy(index: number): void {
    this.#lua.lua_pushvalue(this.#state, index)
  }

  /** Pushes an empty table, and returns its index. */
  pushTable(): number {
    this.reserve()
    this.#lua.lua_createtable(this.#state, 0, 0)
    return this.top
  }

  /** Pushes a table with one item for each element. The callback pushes that item. */
  pushList<T>(elements: readonly T[], push: (element: T) => void): void {
    const table = this.pushTable()
    for (const [i, element] of elements.entries()) {
      push(element)
      this.setItem(table, i + 1)
    }
  }

  /** Pops a value, and stores it in the table. */
  setItem(table: number, position: number): void {
    this.#lua.lua_rawseti(this.#state, table, position)
  }

  /** Pops a value and the key below it, and stores them in the table. */
  setEntry(table: number): void {
    this.#lua.lua_rawset(this.#state, table)
  }

  /** Pushes the function that the source compiles to, or else the compiler's message, and returns its index. */
  pushCompiled(source: string, name: string): number {
    const compiled = this.pushField(globalsIndex, 'loadstring')
    this.pushString(source)
    this.pushString(name)
    this.call(2, 2)
    if (this.isAbsent(compiled)) this.replace(compiled)
    this.truncate(compiled)
    return compiled
  }

  /** Saves the functions of Lua's string library that `pushOriginal` offers. A new state must call this first. */
  saveOriginals(): void {
    const library = this.pushField(globalsIndex, 'string')
    for (const [name, position] of Object.entries(originals)) {
      this.pushField(library, name)
      this.setItem(registryIndex, position)
    }
    this.truncate(library - 1)
  }

  /** Pushes a function of the string library as Lua itself defines it. */
  pushOriginal(name: keyof typeof originals): void {
    this.reserve()
    this.#lua.lua_rawgeti(this.#state, registryIndex, originals[name])
  }

  /** Calls the function below the arguments, and replaces them all by its results. */
  call(argumentCount: number, resultCount: number): void {
    this.#lua.lua_call(this.#state, argumentCount, resultCount)
  }

  /** Raises the value on top as an error in Lua. */
  raise(): never {
    this.#lua.lua_error(this.#state)
    assert(false, 'lua_error does not return')
  }

  /** Returns the position of a running function, such as `user_script:3: `. Level 1 is the caller. A C function has none. */
  positionAt(level: number): string {
    const { top } = this
    this.#lua.luaL_where(this.#state, level)
    const position = this.stringAt(top + 1)
    this.truncate(top)
    return position
  }

  /** Raises an error in Lua, with the position of the caller before the message. */
  fail(message: string): never {
    this.truncate(0)
    this.pushString(this.positionAt(1) + message)
    return this.raise()
  }

  /** Raises Lua's error for a bad argument. */
  failArgument(index: number, reason: string): never {
    this.#lua.luaL_argerror(this.#state, index, reason)
    assert(false, 'luaL_argerror does not return')
  }
}
