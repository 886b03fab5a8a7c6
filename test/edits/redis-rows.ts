import assert from 'node:assert/strict'
import { handlers } from '../../server/redis/handlers/table.ts'
import type { Send } from '../server/redis/redis-client.ts'
import { type Attempt, bucketTypes, type Cell, type Entrance, only, type Row } from './cells.ts'

/** The cell of a consistent bucket, the value that the commands find, and the commands. `K` is the key, and `O` another one with a string. */
const groups: readonly [call: string, Cell, Row['seed'] & string, commands: string][] = [
  [
    '`SET`, `SETEX`, `GETSET`, `MSET`, and the target of `RENAME`',
    'replaces',
    'object',
    'SET K 2, SETEX K 60 2, PSETEX K 60000 2, GETSET K 2, MSET K 2 O 3, RENAME O K'
  ],
  ['`SET` with `KEEPTTL`', 'replaces, but keeps the expiry', 'object', 'SET K 2 KEEPTTL'],
  [
    '`APPEND`, `SETRANGE` and the `INCR` family',
    'keeps',
    'number',
    'APPEND K 0, SETRANGE K 0 2, INCR K, DECR K, INCRBY K 2, DECRBY K 2, INCRBYFLOAT K 0.5'
  ],
  [
    'the commands that change a hash',
    'keeps',
    'hash',
    'HSET K count 4, HMSET K count 4, HSETNX K new 1, HDEL K count, HGETDEL K FIELDS 1 count, HINCRBY K count 1, HINCRBYFLOAT K count 0.5'
  ],
  ['the commands that change a set', 'keeps', 'set', 'SADD K new, SREM K count, SPOP K'],
  [
    'the commands that change a sorted set',
    'keeps',
    'zset',
    'ZADD K 4 new, ZINCRBY K 1 count, ZREM K count, ZPOPMIN K, ZPOPMAX K, ZREMRANGEBYRANK K 0 0, ZREMRANGEBYSCORE K 3 3, ZREMRANGEBYLEX K [count [count'
  ],
  [
    'the `EXPIRE` family, `GETEX`',
    'sets the expiry',
    'object',
    'EXPIRE K 60, PEXPIRE K 60000, EXPIREAT K 9999999999, PEXPIREAT K 9999999999000, GETEX K EX 60'
  ],
  [
    '`DEL`, `UNLINK`, `GETDEL`, `DELIFEQ`',
    'deletes',
    'number',
    'DEL K, UNLINK K, GETDEL K, DELIFEQ K 1'
  ]
]

export function redisEntrance(send: Send): Entrance {
  /** Sends a pipeline to the database of the target. A reply of 0 says that the condition of a command does not hold. */
  const pipeline =
    (...commands: string[]): Attempt =>
    async ({ type, key }) => {
      const named = commands.map((words) =>
        words.split(' ').map((word) => ({ K: key, O: `${key}other` })[word] ?? word)
      )
      const replies = await send(
        `SELECT ${bucketTypes.indexOf(type)}`,
        `SET ${key}other 1`,
        ...named
      )
      const error = replies.find((reply) => reply.startsWith('-'))
      if (error !== undefined) assert.match(error, /consistent/)
      return error !== undefined || (/NX /.test(commands[0] ?? '') && replies.at(-1) === ':0')
        ? 'refused'
        : 'done'
    }
  const each = (commands: string) =>
    Object.fromEntries(
      commands.split(', ').map((words) => [words.replace(/ .*/, '').toLowerCase(), pipeline(words)])
    )
  const rows = groups.map(([call, cell, seed, commands]) => ({
    call,
    cells: only(cell),
    seed,
    attempts: each(commands)
  }))
  return {
    name: 'Redis',
    rows: [
      ...rows,
      {
        call: '`PERSIST`',
        cells: only('sets the expiry'),
        attempts: { persist: pipeline('EXPIRE K 60', 'PERSIST K') }
      },
      {
        call: '`SETNX`, `MSETNX`',
        cells: only('refused'),
        attempts: each('SETNX K 2, MSETNX K 2')
      },
      {
        call: '`INCR` in a `MULTI` on several keys, or in a script',
        cells: only('keeps'),
        seed: 'number',
        attempts: {
          exec: pipeline('MULTI', 'INCR K', 'INCR O', 'EXEC'),
          'eval, evalsha': pipeline("EVAL return(redis.call('incr',KEYS[1])) 1 K")
        }
      }
    ],
    methods: async () =>
      [...handlers.values()].filter(({ role }) => role === 'write').map(({ name }) => name),
    others: 'flushdb, flushall, script|flush'
  }
}
