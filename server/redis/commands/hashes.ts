import { map, ok } from '../reply.ts'
import { commandsOf, fail, failArity, inPairs, integerOf, type KeyCommand } from './key-command.ts'
import { membersOf, randomMembers, randomNote, scan, scanNote } from './members.ts'
import type { OpenKey } from './open-key.ts'
import { floatSum, integerSum, longDoubleOf } from './strings.ts'

const { reads, writes } = commandsOf('hashes')

export const hashCommands: readonly KeyCommand[] = [
  writes('hset', -4, (key, args) => setFields('hset', key, args)),
  writes('hmset', -4, (key, args) => {
    setFields('hmset', key, args)
    return ok
  }),
  writes('hsetnx', 4, (key, [field = '', value = '']) =>
    fieldOf(key, field) === null ? key.put('hash', [[field, value]]) : 0
  ),
  reads('hget', 3, (key, [field]) => fieldOf(key, field)),
  reads('hmget', -3, (key, fields) => fields.map((field) => fieldOf(key, field))),
  reads('hgetall', 2, (key) => map(key.entries('hash').map(([field, value]) => [field, value]))),
  reads('hkeys', 2, (key) => membersOf(key.entries('hash'))),
  reads('hvals', 2, (key) => key.entries('hash').map(([, value]) => value)),
  reads('hlen', 2, (key) => key.collection('hash').size),
  reads('hexists', 3, (key, [field]) => Number(fieldOf(key, field) !== null)),
  reads('hstrlen', 3, (key, [field]) => fieldOf(key, field)?.length ?? 0),
  writes('hdel', -3, (key, fields) => key.remove('hash', fields)),
  // Valkey does not check the keyword FIELDS.
  writes('hgetdel', -5, (key, [, count, ...fields]) => {
    if (Number(integerOf(count)) !== fields.length)
      fail('numfields should be greater than 0 and match the provided number of fields')
    return fields.map((field) => {
      const value = fieldOf(key, field)
      key.remove('hash', [field])
      return value
    })
  }),
  writes('hincrby', 4, (key, [field = '', by]) => {
    const sum = integerSum(
      integerOf(by),
      integerOf(fieldOf(key, field) ?? '0', 'hash value is not an integer')
    )
    key.put('hash', [[field, String(sum)]])
    return sum
  }),
  writes('hincrbyfloat', 4, (key, [field = '', text]) => {
    const by = longDoubleOf(key, text)
    if (by === 'infinite') fail('value is NaN or Infinity')
    const sum = floatSum(
      by,
      longDoubleOf(key, fieldOf(key, field) ?? '0', 'hash value is not a float')
    )
    key.put('hash', [[field, sum]])
    return sum
  }),
  reads('hrandfield', -2, randomMembers('hash', 'withvalues'), randomNote),
  reads('hscan', -3, scan('hash'), scanNote)
]

function fieldOf(key: OpenKey, field = ''): string | null {
  return key.collection('hash').get(field) ?? null
}

function setFields(name: string, key: OpenKey, args: readonly string[]): number {
  return args.length % 2 === 0 ? key.put('hash', inPairs(args)) : failArity(name)
}
