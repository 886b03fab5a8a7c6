/** Ranges of a sorted set: by rank, by score, or by member. */
import type { Collection, Entry } from './collection.ts'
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
import type { OpenKey } from './open-key.ts'

type Scored = Entry<'zset'>
export type RangeKind = 'rank' | 'score' | 'lex'

/** The entries of a range. Only `slice` reads them, so a count or a page costs no more in a large range. */
export interface SelectedRange {
  readonly length: number
  /** Neither index may be negative. */
  slice(from: number, to: number): Scored[]
}

/** Parses a range, and finds its entries. A reversed range starts at its highest entry, and names that bound first. */
export function selectRange(
  key: OpenKey,
  kind: RangeKind,
  [start = '', end = '']: readonly (string | undefined)[],
  isReversed = false
): SelectedRange {
  if (kind === 'rank') {
    const [first, last] = [Number(integerOf(start)), Number(integerOf(end))]
    const { size } = key.collection('zset')
    const from = Math.max(0, first < 0 ? first + size : first)
    const to = Math.min(size, (last < 0 ? last + size : last) + 1)
    return isReversed ? reversed(ranks(key, size - to, size - from)) : ranks(key, from, to)
  }
  if (isReversed) return reversed(selectRange(key, kind, [end, start]))
  const boundOf = kind === 'score' ? scoreBound : memberBound
  const [hasBegun, hasNotEnded] = [boundOf(start, 1), boundOf(end, -1)]
  const set = key.collection('zset')
  // The members are in the order of their bytes only if all have one score.
  if (kind === 'lex' && !hasOneScore(set))
    return key.entries('zset').filter((entry) => hasBegun(entry) && hasNotEnded(entry))
  return ranks(
    key,
    set.rankOfFirst(hasBegun),
    set.rankOfFirst((entry) => !hasNotEnded(entry))
  )
}

function hasOneScore(set: Collection<'zset'>): boolean {
  const lowest = set.entries(0, 1)[0]?.[1]
  return set.rankOfFirst(([, score]) => score !== lowest) === set.size
}

/** The entries with the ranks [first, end). */
function ranks(key: OpenKey, first: number, end: number): SelectedRange {
  if (first >= end) return []
  return {
    length: end - first,
    slice: (from, to) => key.entries('zset', first + from, Math.min(first + to, end))
  }
}

function reversed(range: SelectedRange): SelectedRange {
  const { length } = range
  const mirrored = (index: number) => Math.max(0, length - index)
  return { length, slice: (from, to) => range.slice(mirrored(to), mirrored(from)).reverse() }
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
    const range = selectRange(key, kind, [min, max], isReversed)
    const from = kind === 'rank' ? 0 : offset
    const found = from < 0 ? [] : range.slice(from, limit < 0 ? range.length : from + limit)
    return hasScores ? pairsOf(found) : membersOf(found)
  }
}
