/** Random sequences of commands on one key. Their replies depend neither on chance nor on how fast they run. */
import { hash } from 'node:crypto'

const words = (text: string) => text.trim().split(/\s+/)
const edges = words(
  '9223372036854775807 -9223372036854775808 9223372036854775808 -9223372036854775807 9223372036854775806 4611686018427387904'
)
const junk = [
  '',
  'x',
  ' 1',
  '1 ',
  '+1',
  '01',
  '-0',
  '1\0',
  'a\r\nb',
  '\xff\xfe',
  '1.5',
  'constructor'
]
const small = words('0 0 1 1 2 3 5 -1 -1 -2 -3 -7')
const floats =
  words(`0.1 0.2 -0.3 2.5 .5 5. 1e3 1E-5 1e15 1e17 1e21 1.5e300 1e-7 0.000123456789 123456.7890123 1800000000.123456 inf -inf +inf
  Infinity nan 1e400 1e-400 1e4932 1e5000 1e-4940 1e-5000 5e-324 0x10 0x1.8p1 1e . - -0.0 9007199254740993`)
const members = [
  'a',
  'b',
  'c',
  'ab',
  '1',
  '2',
  '10',
  '',
  '\0\xff',
  '\xc3\xa9',
  '"\\',
  '__proto__',
  '\xef\xbb\xbf'
]
const scores = [...small, ...small, ...floats]

/** A capital word of a template stands for a word of its pool. */
const pools: Record<string, readonly string[]> = {
  INT: [...small, ...small, ...edges],
  OFFSET: [...small, '40', '536870912', ...edges],
  COUNT: ['0', '1000', '9223372036854775807', '-9223372036854775808'],
  FLOAT: [...scores, ...edges],
  VALUE: [...small, ...edges, ...members, '0.1', '3e2', 'inf', 'hello world'],
  MEMBER: members,
  SCORE: [
    ...scores,
    ...small.map((score) => `(${score}`),
    '(',
    '(inf',
    ...words('-inf +inf '.repeat(8))
  ],
  LEX: [
    ...words('- + '.repeat(6)),
    ...members.flatMap((member) => [`(${member}`, `[${member}`]),
    '-a'
  ],
  GLOB: words('* a* ? *b [a-c] [^a]* [c-a]? \\a *\\ [ [] [^ [a- ** [\\]a] 1*0 *?*?'),
  CURSOR: words('0 0 0 0 7 -1 18446744073709551615 18446744073709551616')
}

/** In a template, `|` separates alternatives, `,` joins words, `?` makes a part optional and `*` repeats it. */
const generic = `del; unlink; exists; touch; type; persist; ttl|pttl|expiretime|pexpiretime;
  expire|pexpire SPAN nx|xx|gt|lt*; expireat|pexpireat TIME nx|xx|gt|lt*`
const expiry = 'ex,SPAN|px,SPAN|exat,TIME|pxat,TIME|keepttl|persist'
const families = {
  strings: `get; mget; mset|msetnx VALUE; set VALUE; set VALUE nx|xx|get|ifeq,VALUE|${expiry}*; set VALUE ${expiry} nx|xx|get?; setnx|getset|append|delifeq VALUE;
    setex|psetex SPAN VALUE; getdel; getex ${expiry}|nx*; strlen; getrange|substr INT INT; setrange OFFSET VALUE; incr|decr; incrby|decrby INT; incrbyfloat FLOAT|REAL`,
  floats: 'incrbyfloat FLOAT|REAL|REAL; incrbyfloat REAL; set REAL',
  hashes: `hset|hmset MEMBER,VALUE MEMBER,VALUE*; hsetnx MEMBER VALUE; hget|hexists|hstrlen MEMBER; hmget|hdel MEMBER MEMBER*; hgetall|hkeys|hvals|hlen;
    hincrby MEMBER INT; hincrbyfloat MEMBER FLOAT|REAL; hrandfield COUNT withvalues?; hscan CURSOR match,GLOB|count,INT|novalues|noscores*; hgetdel fields 0|1|2 MEMBER MEMBER?`,
  sets: `sadd MEMBER MEMBER*; sadd INT*; srem|smismember MEMBER MEMBER*; scard|smembers; sismember MEMBER; spop|srandmember COUNT; sscan CURSOR match,GLOB|count,INT|novalues*`,
  scores: `zadd FLOAT,MEMBER FLOAT,MEMBER*; zadd REAL,MEMBER INT,MEMBER*; zadd nx|xx|gt|lt|ch|incr* FLOAT,MEMBER INT,MEMBER?; zincrby FLOAT|REAL MEMBER; zrem|zmscore MEMBER MEMBER*;
    zcard; zscore MEMBER; zrank|zrevrank MEMBER withscore?; zcount|zremrangebyscore SCORE SCORE; zremrangebyrank INT INT; zrange 0 -1 withscores;
    zrange|zrevrange INT INT rev|withscores|limit,INT,INT|byscore*; zrange SCORE SCORE byscore rev|withscores|limit,INT,INT*;
    zrangebyscore|zrevrangebyscore SCORE SCORE withscores|limit,INT,INT*; zpopmin|zpopmax INT?; zrandmember COUNT withscores?; zscan CURSOR match,GLOB|noscores*`,
  // A range of members is defined only if all scores are equal.
  members: `zadd 0,MEMBER 0,MEMBER*; zlexcount|zremrangebylex LEX LEX; zrangebylex|zrevrangebylex LEX LEX limit,INT,INT?; zrange LEX LEX bylex rev|limit,INT,INT|withscores*`
}
const { strings, hashes, sets } = families
const scripts = [
  'return redis.pcall(ARGV[1], KEYS[1], unpack(ARGV, 2))',
  'local reply\nreply = redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))\nreturn {type(reply), reply}'
]

/** The replies of these have no defined order. */
export const unordered = /^(smembers|sscan|spop|srandmember|hrandfield|zrandmember)$/i
export const timed = /^p?(ttl|expiretime)$/i
/** A further word would be a second key, and a missing one would make the reply random. */
const fixedLength =
  /^(del|unlink|exists|touch|mget|mset|msetnx|spop|srandmember|hrandfield|zrandmember)$/

export class Sequence {
  readonly key: string
  readonly #seed: number
  readonly #family: string
  #draws = 0

  constructor(seed: number) {
    this.#seed = seed
    this.key = `${this.#pick(['k', '\xff\0', '\r\n', 'a/b %', '\xc3\xa9'])}${seed}`
    this.#family = this.#pick(Object.values(families))
  }

  /** Returns a whole number below `limit`. */
  below(limit: number): number {
    return hash('md5', `${this.#seed} ${this.#draws++}`, 'buffer').readUIntBE(0, 6) % limit
  }

  next(): string[] {
    const others = [generic, generic, generic, strings, hashes, sets]
    const template = this.#pick(
      (this.below(5) === 0 ? this.#pick(others) : this.#family).split(';')
    )
    const [name = '', ...args] = words(template).flatMap((part) => this.#expand(part))
    if (this.below(6) === 0) this.#spoil(name, args)
    if (this.below(8) === 0 && !unordered.test(name) && !timed.test(name)) {
      return [
        this.#pick(['eval', 'EVAL', 'eval_ro']),
        this.#pick(scripts),
        '1',
        this.key,
        name,
        ...args
      ]
    }
    return [this.below(2) === 0 ? name : name.toUpperCase(), this.key, ...args]
  }

  #spoil(name: string, args: string[]): void {
    const how = fixedLength.test(name) ? 0 : this.below(4)
    const word = this.#pick(this.#family === families.members ? ['', 'x'] : junk)
    if (how === 2) args.pop()
    else if (how === 3) args.push(word)
    else if (args.length > 0) args[this.below(args.length)] = word
  }

  #expand(part: string): string[] {
    const times = /[*?]$/.test(part) ? this.below(part.endsWith('*') ? 4 : 2) : 1
    const choices = part.replace(/[*?]$/, '').split('|')
    return Array.from({ length: times }, () =>
      this.#pick(choices)
        .split(',')
        .map((word) => this.#fill(word))
    ).flat()
  }

  #fill(word: string): string {
    if (word === 'REAL')
      return `${this.below(10 ** (1 + this.below(14))) - 3}e${this.below(24) - 18}`
    if (word === 'TIME')
      return this.#pick([
        '0',
        '-1',
        '1',
        '4000000000000',
        '4000000000000',
        '5000000000499',
        '9223372036854775',
        '9223372036854776',
        '9000000000000000001',
        '-9223372036854775808'
      ])
    // No two spans are close, so GT and LT do not depend on the clock.
    const span = `${1000 * (1 + this.below(900)) + (this.#draws % 997) + 1}7000000`
    if (word === 'SPAN')
      return this.#pick([span, span, span, this.#pick(['0', '-1', ...edges.slice(0, 4)])])
    return this.#pick(
      pools[word] ?? [word, word.toUpperCase()].slice(0, /^(nx|px|rev)$/.test(word) ? 2 : 1)
    )
  }

  #pick(choices: readonly string[]): string {
    return choices[this.below(choices.length)] ?? ''
  }
}
