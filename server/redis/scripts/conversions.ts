/** Converts values between Redis and Lua. */

import { beforeZeroByte } from '../commands/key-command.ts'
import { double, error, flattened, map, type Protocol, type Reply, set } from '../reply.ts'
import { toInt64 } from './libraries/integers.ts'
import type { LuaStack } from './lua-stack.ts'

const resultDepthMax = 100

/** Pushes the reply of a command for the script that has called it. */
export function pushReply(stack: LuaStack, reply: Reply, protocol: Protocol): void {
  const push = (item: Reply) => pushReply(stack, item, protocol)
  const pushEntries = (entries: readonly [Reply, Reply][]) => {
    const table = stack.pushTable()
    for (const [key, value] of entries) {
      push(key)
      push(value)
      stack.setEntry(table)
    }
  }
  const pushTagged = (tag: string, pushValue: () => void) => {
    const table = stack.pushTable()
    stack.pushString(tag)
    pushValue()
    stack.setEntry(table)
  }

  if (typeof reply === 'string') stack.pushString(reply)
  else if (typeof reply === 'boolean') stack.pushBoolean(reply)
  else if (typeof reply !== 'object') stack.pushNumber(Number(reply))
  else if (Array.isArray(reply)) stack.pushList(reply, push)
  else if (reply === null || reply.kind === 'nullArray') {
    if (protocol === 2) stack.pushBoolean(false)
    else stack.pushNil()
  } else if ('text' in reply) pushEntries([[reply.kind === 'error' ? 'err' : 'ok', reply.text]])
  else if (protocol === 2) push(flattened(reply))
  else if (reply.kind === 'double') pushEntries([['double', reply.value]])
  else if (reply.kind === 'set')
    pushTagged('set', () => pushEntries(reply.items.map((item) => [item, true])))
  else if (reply.kind === 'map') pushTagged('map', () => pushEntries(reply.entries))
  else push(reply.entries)
}

/** Converts a script's result. `protocol` is the one that the script has chosen with `redis.setresp`. */
export function replyAt(stack: LuaStack, index: number, protocol: Protocol, depth = 0): Reply {
  switch (stack.typeAt(index)) {
    case 'string':
      return stack.stringAt(index)
    case 'number':
      return toInt64(stack.numberAt(index))
    case 'boolean':
      if (protocol === 3) return stack.booleanAt(index)
      return stack.booleanAt(index) ? 1 : null
    case 'table':
      if (depth > resultDepthMax) return error('ERR reached lua stack limit')
      return tableReplyAt(stack, index, (item) => replyAt(stack, item, protocol, depth + 1))
    default:
      return null
  }
}

/** Converts a table. It is an array unless one of its fields names another kind of reply. */
function tableReplyAt(stack: LuaStack, table: number, convert: (index: number) => Reply): Reply {
  const problem = textField(stack, table, 'err')
  if (problem !== null) return error(beforeZeroByte(problem))
  const status = textField(stack, table, 'ok')
  if (status !== null) return { kind: 'status', text: beforeZeroByte(status) }
  const number = stack.pushField(table, 'double')
  if (stack.typeAt(number) === 'number') return double(stack.numberAt(number))
  const digits = textField(stack, table, 'big_number')
  if (digits !== null) return { kind: 'bigNumber', text: digits }
  const verbatim = stack.pushField(table, 'verbatim_string')
  const text = stack.typeAt(verbatim) === 'table' ? textField(stack, verbatim, 'string') : null
  if (text !== null) return { kind: 'verbatim', text }
  const entries = stack.pushField(table, 'map')
  if (stack.typeAt(entries) === 'table')
    return map(stack.mapEntries(entries, (key, value) => [convert(key), convert(value)]))
  const members = stack.pushField(table, 'set')
  if (stack.typeAt(members) === 'table') return set(stack.mapEntries(members, convert))
  return stack.mapItems(table, stack.countItems(table), convert)
}

/** Returns a field of a table, or null if that field is not a string. */
export function textField(stack: LuaStack, table: number, name: string): string | null {
  const field = stack.pushField(table, name)
  const text = stack.typeAt(field) === 'string' ? stack.stringAt(field) : null
  stack.truncate(field - 1)
  return text
}
