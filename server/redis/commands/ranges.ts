/** Ranges of a sorted set: by rank, by score, or by member. */
import type { Entry } from './collection.ts'
import { parseAnyDouble } from './floats.ts'
import {
  beforeZeroByte,
  fail,
  failSyntax,
  integerOf,
  type KeyCommand,
  optionOf
} from './key-command.ts'
import { membersOf, pairsOf } from './members.ts'

type Scored = Entry<'zset'>
export type RangeKind = 'rank' | 'score' | 'lex'

/** Parses a range, and returns the function that selects its entries. */
export function parseSortedSetRange(
  kind: RangeKind,
  min = '',
  max = '',
  isReversed = false
): (ascending: Scored[]) => Scored[] {
  const directed = (entries: Scored[]) => (isReversed ? entries.reverse() : entries)
  if (kind === 'rank') {
    const [start, end] = [Number(integerOf(min)), Number(integerOf(max))]
    return (entries) => directed(entries).slice(start, end === -1 ? undefined : end + 1)
  }
  const boundOf = kind === 'score' ? scoreBound : memberBound
  const [first, last] = isReversed ? [-1, 1] : [1, -1]
  const [hasBegun, hasNotEnded] = [boundOf(min, first), boundOf(max, last)]
  return (entries) => directed(entries).filter((entry) => hasBegun(entry) && hasNotEnded(entry))
}

/** `side` is 1 if the range lies above the bound, and -1 if it lies below. */
function isWithin<T>(value: T, bound: T, side: number, isExclusive: boolean): boolean {
  return value === bound ? !isExclusive : value > bound === side > 0
}

function scoreBound(text: string, side: number): (entry: Scored) => boolean {
  const isExclusive = text.startsWith('(')
  const number = beforeZeroByte(text).slice(Number(isExclusive))
  const bound = number === '' ? 0 : (parseAnyDouble(number) ?? fail('min or max is not a float'))
  return (entry) => isWithin(entry[1], bound, side, isExclusive)
}

function memberBound(text: string, side: number): (entry: Scored) => boolean {
  const [marker, bound] = [text[0], text.slice(1)]
  if (marker === '(' || marker === '[')
    return (entry) => isWithin(entry[0], bound, side, marker === '(')
  if (text !== '-' && text !== '+') fail('min or max not valid string range item')
  return () => (marker === '-') === side > 0
}

/** Defines ZRANGE, or one of its older forms, whose name fixes the kind and the direction. */
export function readRange(fixedKind?: RangeKind, fixedIsReversed?: boolean): KeyCommand['run'] {
  return (key, [min, max, ...words]) => {
    let [kind, isReversed] = [fixedKind, fixedIsReversed]
    let [hasScores, offset, limit] = [false, 0, -1]
    for (let i = 0; i < words.length; i++) {
      const option = optionOf(words[i])
      if (option === 'withscores') hasScores = true
      else if (option === 'limit' && i + 2 < words.length) {
        offset = Number(integerOf(words[++i]))
        limit = Number(integerOf(words[++i]))
      } else if (option === 'rev' && isReversed === undefined) isReversed = true
      else if (option === 'byscore' && kind === undefined) kind = 'score'
      else if (option === 'bylex' && kind === undefined) kind = 'lex'
      else failSyntax()
    }
    kind ??= 'rank'
    if (kind === 'rank' && limit !== -1)
      fail('syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX')
    if (kind === 'lex' && hasScores)
      fail('syntax error, WITHSCORES not supported in combination with BYLEX')
    const inRange = parseSortedSetRange(kind, min, max, isReversed)(key.entries('zset'))
    const page = offset < 0 ? [] : inRange.slice(offset, limit < 0 ? undefined : offset + limit)
    const found = kind === 'rank' ? inRange : page
    return hasScores ? pairsOf(found) : membersOf(found)
  }
}
