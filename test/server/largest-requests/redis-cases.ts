/** The largest form of every Redis command. All commands on one key use the key `k`. */
import { hash } from 'node:crypto'
import { collectionMembersMax } from '../../../core/limits.ts'
import { redisKeysMax, redisWordsMax } from '../../../server/redis/limits.ts'

export function times<T>(length: number, make: (i: number) => T): T[] {
  return Array.from({ length }, (_, i) => make(i))
}

const valueBytesMax = 2 ** 20
const large = 'x'.repeat(valueBytesMax)
const member = (i: number) => i.toString(36)

/** The values with the most members that fit into a key, as HTTP stores them. */
export const largestValues = {
  string: ['application/octet-stream', large],
  number: ['application/octet-stream', '1'],
  hash: [
    'application/vnd.anneal.hash+json',
    JSON.stringify(times(collectionMembersMax, (i) => [member(i), '1']))
  ],
  set: ['application/vnd.anneal.set+json', JSON.stringify(times(collectionMembersMax, member))],
  zset: [
    'application/vnd.anneal.sorted-set+json',
    JSON.stringify(times(collectionMembersMax, (i) => [member(i), 0.1]))
  ]
} as const

export interface RedisCase {
  /** What `k` holds beforehand. By default it is missing. */
  readonly value?: keyof typeof largestValues | undefined
  /** A pipeline. No reply may be an error, unless `refusal` matches the last one. */
  readonly commands: () => string[][]
  readonly refusal?: RegExp
}

/** `a b` is those two words. `a … b c` repeats `b c` as often as a command allows, and `#` then counts up. */
export function wordsOf(line: string, wordsMax = redisWordsMax): string[] {
  const [head = [], repeated = []] = line.split(' … ').map((part) => part.split(' '))
  const count = repeated.length === 0 ? 0 : Math.floor((wordsMax - head.length) / repeated.length)
  const tail = times(count, (i) => repeated.map((word) => word.replace('#', member(i))))
  return [...head, ...tail.flat()].map((word) => longWords[word] ?? word)
}

const source = 'return #ARGV'
const sha = hash('sha1', source)
const longSource = `return 1 --${large}`.slice(0, valueBytesMax)
const longWords: Readonly<Record<string, string>> = {
  $large: large,
  $source: source,
  $longSource: longSource,
  $label: 'x'.repeat(1024),
  $float: `0.${'1'.repeat(5000)}`,
  $memberPattern: `*[${'y'.repeat(110)}]`,
  $keyPattern: `*[${'y'.repeat(4093)}]`,
  $namePattern: `*[${'y'.repeat(509)}]`
}

type Cases = [name: string, RedisCase][]

/** One case for each line. The first word is the name in the table of commands. */
function on(value: RedisCase['value'], lines: string, wordsMax = redisWordsMax): Cases {
  return lines.split(/\s*[;\n]\s*/).map((line) => {
    const commands = () => [wordsOf(line.replace('|', ' '), wordsMax)]
    return [line.split(' ', 1).join(), { value, commands }]
  })
}

const plain = (lines: string, wordsMax?: number) => on(undefined, lines, wordsMax)
const after = (first: string, cases: Cases): Cases =>
  cases.map(([name, one]) => [
    name,
    { ...one, commands: () => [wordsOf(first), ...one.commands()] }
  ])
const refused = (refusal: RegExp, cases: Cases): Cases =>
  cases.map(([name, one]) => [name, { ...one, refusal }])

function transaction(value: RedisCase['value'], count: number, line: string, last = 'exec'): Cases {
  const queued = () => times(count, (i) => wordsOf(line.replace('#', member(i))))
  return [[last, { value, commands: () => [['multi'], ...queued(), [last]] }]]
}

function script(value: RedisCase['value'], text: string): Cases {
  // A busy machine can stop any long script at its deadline.
  const refusal = /^[^-]|^-ERR the script was stopped/
  return [['eval', { value, commands: () => [['eval', text, '1', 'k']], refusal }]]
}

export const redisCases: Cases = [
  ...on(
    'string',
    `type k; ttl k; pttl k; expiretime k; pexpiretime k; persist k; rename k other
    expire k 99 … nx; pexpire k 99999 … nx; expireat k 9999999999 … nx; pexpireat k 9999999999999 … nx
    get k; getdel k; getset k $large; getex k … ex 99; strlen k; getrange k 0 -1; substr k 0 -1; setrange k 0 $large
    set k $large ifeq $large … get; setex k 99 $large; psetex k 99999 $large; delifeq k $large`
  ),
  ...on('number', 'incr k; decr k; incrby k 1; decrby k 1; incrbyfloat k $float'),
  ...plain('append k $large; setnx k $large; msetnx k $large'),
  ...plain('mset … key# v', 1 + 2 * redisKeysMax),
  ...plain('mget … key#; exists … key#; touch … key#; watch … k', 1 + redisKeysMax),
  ...plain('keys *; scan 0 type string … count 1000; dbsize'),
  ...after(
    `set ${'x'.repeat(1024)} v`,
    plain('keys $keyPattern; scan 0 match $keyPattern count 1000')
  ),
  ...plain('del … key#; unlink … key#', 1 + redisKeysMax),
  ...refused(/^-ERR .*limits.maxInFlightBytes/, on('string', 'mget … k', 1 + redisKeysMax)),
  ...on(
    'hash',
    `hset k … # 2; hmset k … # 2; hsetnx k 0 v; hget k 0; hmget k … #; hgetall k; hkeys k; hvals k; hlen k
    hexists k 0; hstrlen k 0; hdel k … #; hgetdel k fields ${redisWordsMax - 4} … #; hincrby k 0 1
    hincrbyfloat k 0 $float; hrandfield k -10000 withvalues; hscan k 0 … match $memberPattern`
  ),
  ...on(
    'set',
    `sadd k … #; srem k … #; scard k; sismember k 0; smismember k … #; smembers k; spop k 99999
    srandmember k -10000; sscan k 0 … match $memberPattern`
  ),
  ...on(
    'zset',
    `zadd k … 0.2 #; zincrby k 1 0; zrem k … #; zcard k; zscore k 0; zmscore k … #; zrank k 0; zrevrank k 0
    zcount k -inf inf; zlexcount k - +; zrange k 0 -1 … withscores; zrevrange k 0 -1 … withscores
    zrangebyscore k -inf inf … withscores; zrevrangebyscore k inf -inf … withscores
    zrangebylex k - + … limit 0 -1; zrevrangebylex k + - … limit 0 -1
    zremrangebyrank k 1 -1; zremrangebyscore k -inf inf; zremrangebylex k - +; zpopmin k 99999; zpopmax k 99999
    zrandmember k -10000 withscores; zscan k 0 … count 1`
  ),
  ...plain('eval $source 1 k … a; eval_ro $source 1 k … a; script|load $longSource'),
  ...refused(/^-NOTBUSY/, plain('script|kill')),
  ...plain(`eval $source ${redisWordsMax - 3} … k`),
  ...after('script load $source', plain(`evalsha ${sha} 1 k … a; evalsha_ro ${sha} 1 k … a`)),
  ...after('script load $longSource', plain(`script|show ${hash('sha1', longSource)}`)),
  ...plain(`script|exists … ${'0'.repeat(40)}; script|flush`, 1002),
  ...script(undefined, "local t = {} for i = 1, 4e5 do t[i] = '' end return t"),
  ...script('set', "return redis.call('smembers', KEYS[1])"),
  ...script('hash', "return redis.call('hrandfield', KEYS[1], -10000, 'withvalues')"),
  ...transaction(undefined, redisKeysMax, 'get key#'),
  ...transaction('number', redisKeysMax, 'incr k'),
  ...transaction(undefined, redisKeysMax, 'get k', 'discard'),
  ...transaction(undefined, 100, 'config get $namePattern'),
  ...transaction('zset', redisKeysMax, 'zrank k 0'),
  ...refused(/too much work/, transaction('number', redisKeysMax, 'incrbyfloat k 1e-4900')),
  ...plain(
    `multi; unwatch; hello 3 … setname a; reset; quit … a; ping $large; echo $large; select 15; client|id; client|getname
    client|setname $label; client|setinfo lib-name $label; client|info; client|list id … 1; client|no-evict on
    client|no-touch on; client|capa … a; info … all; time; config|get $namePattern; command; command|count; command|list
    role; sentinel|myid; sentinel|masters; sentinel|primaries; sentinel|master $large; sentinel|primary $large
    sentinel|get-master-addr-by-name $large; sentinel|get-primary-addr-by-name $large; sentinel|replicas $large
    sentinel|slaves $large; sentinel|sentinels $large; auth default $large; unsubscribe … #; punsubscribe … #`
  ),
  ...plain('command|info … sentinel; command|docs … get', 1002),
  ...plain('subscribe … +sdown; psubscribe … +sdown', 65),
  ...plain('flushdb; flushall')
]

/** Each of these has one thing more than the node accepts. */
export const excessiveCases: Cases = [
  ...refused(
    /at most 50000 words/,
    plain('eval_ro $source 1 k … a; hset k … a', redisWordsMax + 1)
  ),
  ...refused(
    /names 10001 keys/,
    plain('del … #; mget … #; exists … #; watch … k', redisKeysMax + 2)
  ),
  ...refused(/names 10001 keys/, plain('mset … # v', 2 * redisKeysMax + 3)),
  ...refused(/may have 50000 members/, on('set', 'sadd k another')),
  ...refused(/at most 1000/, plain('script|exists … a; command|info … a; command|docs … a', 1003)),
  ...refused(/512 bytes together/, plain('config|get $namePattern a')),
  ...refused(/not supported/, plain('subscribe … +sdown; psubscribe … +sdown', 66)),
  ...refused(/^-EXECABORT/, transaction(undefined, redisKeysMax + 1, 'get k')),
  ...refused(/^-EXECABORT/, transaction(undefined, redisKeysMax / 2 + 1, 'del a b')),
  ...refused(/^-EXECABORT/, transaction(undefined, 101, 'ping'))
]
