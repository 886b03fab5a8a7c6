import { double, nullArray, type Reply } from '../reply.ts'
import { parseDouble } from './floats.ts'
import {
  commandsOf,
  fail,
  failArity,
  failSyntax,
  inPairs,
  type KeyCommand,
  optionOf
} from './key-command.ts'
import {
  countOf,
  membersOf,
  pairsOf,
  randomMembers,
  randomNote,
  scan,
  scanNote
} from './members.ts'
import type { OpenKey } from './open-key.ts'
import { type RangeKind, readRange, selectRange } from './ranges.ts'

const { reads, writes } = commandsOf('sorted sets')

export const sortedSetCommands: readonly KeyCommand[] = [
  writes('zadd', -4, add),
  writes('zincrby', 4, (key, args) => add(key, ['incr', ...args])),
  writes('zrem', -3, (key, members) => key.remove('zset', members)),
  reads('zcard', 2, (key) => key.collection('zset').size),
  reads('zscore', 3, (key, [member]) => scoreOf(key, member)),
  reads('zmscore', -3, (key, members) => members.map((member) => scoreOf(key, member))),
  rank('zrank', false),
  rank('zrevrank', true),
  reads('zcount', 4, (key, args) => selectRange(key, 'score', args).length),
  reads('zlexcount', 4, (key, args) => selectRange(key, 'lex', args).length),
  reads('zrange', -4, readRange()),
  reads('zrevrange', -4, readRange('rank', true)),
  reads('zrangebyscore', -4, readRange('score', false)),
  reads('zrevrangebyscore', -4, readRange('score', true)),
  reads('zrangebylex', -4, readRange('lex', false)),
  reads('zrevrangebylex', -4, readRange('lex', true)),
  writes('zremrangebyrank', 4, (key, args) => key.remove('zset', inRange('rank', key, args))),
  writes('zremrangebyscore', 4, (key, args) => key.remove('zset', inRange('score', key, args))),
  writes('zremrangebylex', 4, (key, args) => key.remove('zset', inRange('lex', key, args))),
  pop('zpopmin', false),
  pop('zpopmax', true),
  reads('zrandmember', -2, randomMembers('zset', 'withscores'), randomNote),
  reads('zscan', -3, scan('zset'), scanNote)
]

function scoreOf(key: OpenKey, member = ''): Reply {
  const score = key.collection('zset').get(member)
  return score === undefined ? null : double(score)
}

function inRange(kind: RangeKind, key: OpenKey, bounds: readonly string[]): string[] {
  const range = selectRange(key, kind, bounds)
  return membersOf(range.slice(0, range.length))
}

function add(key: OpenKey, args: readonly string[]): Reply {
  const first = args.findIndex((word) => !/^(nx|xx|gt|lt|ch|incr)$/.test(optionOf(word)))
  if (first < 0 || (args.length - first) % 2 === 1) failSyntax()
  const options = new Set(args.slice(0, first).map(optionOf))
  if (options.has('nx') && options.has('xx'))
    fail('XX and NX options at the same time are not compatible')
  if (['nx', 'gt', 'lt'].filter((option) => options.has(option)).length > 1)
    fail('GT, LT, and/or NX options at the same time are not compatible')
  if (options.has('incr') && args.length - first > 2)
    fail('INCR option supports a single increment-element pair')
  const entries = inPairs(args.slice(first)).map(([score, member]) => ({
    member,
    given: parseDouble(score) ?? fail('value is not a valid float')
  }))
  const present = key.collection('zset')
  const changes = new Map<string, number>()
  let changed = 0
  let last: Reply = null
  for (const { member, given } of entries) {
    const before = changes.get(member) ?? present.get(member)
    if (options.has(before === undefined ? 'xx' : 'nx')) continue
    const score = before !== undefined && options.has('incr') ? before + given : given
    if (Number.isNaN(score)) fail('resulting score is not a number (NaN)')
    if (
      before !== undefined &&
      ((options.has('gt') && score <= before) || (options.has('lt') && score >= before))
    )
      continue
    last = double(score)
    if (score === before) continue
    // The addition turns -0 into 0, as storing it does.
    changes.set(member, score + 0)
    changed++
  }
  const added = key.put('zset', [...changes])
  if (options.has('incr')) return last
  return options.has('ch') ? changed : added
}

function rank(name: string, isReversed: boolean): KeyCommand {
  return reads(name, -3, (key, [member = '', option, ...extra]) => {
    if (extra.length > 0) failArity(name)
    if (option !== undefined && optionOf(option) !== 'withscore') failSyntax()
    const set = key.collection('zset')
    const ascending = set.rankOf(member)
    if (ascending === null) return option === undefined ? null : nullArray
    const index = isReversed ? set.size - 1 - ascending : ascending
    return option === undefined ? index : [index, scoreOf(key, member)]
  })
}

function pop(name: string, isReversed: boolean): KeyCommand {
  return writes(name, -2, (key, [countText, ...extra]) => {
    if (extra.length > 0) failSyntax()
    const count = countOf(countText ?? '1')
    const popped = selectRange(key, 'rank', ['0', '-1'], isReversed).slice(0, count)
    key.remove('zset', membersOf(popped))
    return countText === undefined
      ? popped.flatMap(([member, score]) => [member, double(score)])
      : pairsOf(popped)
  })
}
