/** Loads Lua 5.1, and declares the part of its C API that Anneal uses: https://www.lua.org/manual/5.1/manual.html#3 */
import wasmoon from 'wasmoon-lua5.1'

/** The address of a `lua_State`, of a C function or of a block of memory. */
export type Pointer = number

/**
 * An instance of Lua in WebAssembly, as Emscripten exports it. The package's own conversions are not used, because they
 * read strings as UTF-8 and give scripts access to JavaScript objects.
 */
export interface LuaModule {
  /** Makes a C function. The signature has `i` for an integer and `v` for void, and starts with the result. */
  addFunction(callback: (...args: number[]) => unknown, signature: string): Pointer
  ccall(name: string, result: 'string', types: string[], args: unknown[]): string
  ccall(name: string, result: null, types: string[], args: unknown[]): void
  _realloc(block: Pointer, bytes: number): Pointer
  _free(block: Pointer): void
  _lua_newstate(allocator: Pointer, userData: Pointer): Pointer
  _lua_close(state: Pointer): void
  _lua_sethook(state: Pointer, hook: Pointer, mask: number, count: number): void
  _luaopen_base(state: Pointer): void
  _luaopen_math(state: Pointer): void
  _luaopen_os(state: Pointer): void
  _luaopen_string(state: Pointer): void
  _luaopen_table(state: Pointer): void
  _lua_call(state: Pointer, argumentCount: number, resultCount: number): void
  _lua_pcall(state: Pointer, argumentCount: number, resultCount: number, handler: number): number
  _lua_error(state: Pointer): never
  _lua_checkstack(state: Pointer, slots: number): number
  _lua_gettop(state: Pointer): number
  _lua_settop(state: Pointer, index: number): void
  _lua_replace(state: Pointer, index: number): void
  _lua_type(state: Pointer, index: number): number
  _lua_isnumber(state: Pointer, index: number): number
  _lua_objlen(state: Pointer, index: number): number
  _lua_toboolean(state: Pointer, index: number): number
  _lua_tonumber(state: Pointer, index: number): number
  _lua_pushnil(state: Pointer): void
  _lua_pushboolean(state: Pointer, value: number): void
  _lua_pushnumber(state: Pointer, value: number): void
  _lua_pushlightuserdata(state: Pointer, value: Pointer): void
  _lua_pushcclosure(state: Pointer, callback: Pointer, upvalueCount: number): void
  _lua_pushvalue(state: Pointer, index: number): void
  _lua_concat(state: Pointer, count: number): void
  _lua_createtable(state: Pointer, itemCount: number, fieldCount: number): void
  _lua_next(state: Pointer, table: number): number
  _lua_rawequal(state: Pointer, index: number, other: number): number
  _lua_rawget(state: Pointer, table: number): void
  _lua_rawgeti(state: Pointer, table: number, position: number): void
  _lua_rawset(state: Pointer, table: number): void
  _lua_rawseti(state: Pointer, table: number, position: number): void
  _luaL_checkany(state: Pointer, index: number): void
  _luaL_checknumber(state: Pointer, index: number): number
  _luaL_checklstring(state: Pointer, index: number, length: Pointer): void
  _luaL_where(state: Pointer, level: number): void
}

export const nullPointer: Pointer = 0

/** Starts an instance of Lua with a memory of its own. */
export async function loadLua(): Promise<LuaModule> {
  const { module } = await wasmoon.LuaApi.initialize()
  return module
}
