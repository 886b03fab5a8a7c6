/** What hashes, sets and sorted sets have in common: scanning, and choosing members at random. */

import { randomInt } from 'node:crypto'
import type { CollectionType } from '../../../core/collection-json.ts'
import { sumOf } from '../../../core/lists.ts'
import { ascending } from '../../../core/order.ts'
import { parseInt64 } from '../../data/key-changes.ts'
import { double, pairs, type Reply } from '../reply.ts'
import type { Entry } from './collection.ts'
import { formatDouble } from './format-double.ts'
import { matchesGlob } from './glob.ts'
import {
  beforeZeroByte,
  fail,
  failSyntax,
  integerOf,
  type KeyCommand,
  optionOf
} from './key-command.ts'
import type { OpenKey } from './open-key.ts'

export const scanNote = 'It returns all matches at once, as Valkey does for a small collection.'
const int64Max = 2n ** 63n - 1n
const matchStepsMax = 25_000_000
const repeatsMax = 10_000
export const randomNote = `A negative count asks for at most ${repeatsMax} members.`

export function membersOf(entries: readonly Entry<CollectionType>[]): string[] {
  return entries.map((entry) => entry[0])
}

export function pairsOf(entries: readonly Entry<CollectionType>[]): Reply {
  return pairs(
    entries.map(([member, payload]) => [
      member,
      typeof payload === 'number' ? double(payload) : payload
    ])
  )
}

export function countOf(text: string): number {
  const count = parseInt64(text) ?? -1n
  return count < 0n ? fail('value is out of range, must be positive') : Number(count)
}

/** Chooses `count` different entries in their order, or `-count` entries that may repeat. */
export function sample<T extends CollectionType>(key: OpenKey, type: T, count: number): Entry<T>[] {
  const { size } = key.collection(type)
  if (size === 0 || count >= size) return key.entries(type)
  if (-count > repeatsMax)
    fail(`value is out of range: ask for at most ${repeatsMax} random members at once`)
  const ranks =
    count < 0 ? Array.from({ length: -count }, () => randomInt(size)) : differentRanks(count, size)
  return ranks.flatMap((rank) => key.entries(type, rank, rank + 1))
}

/** Chooses `count` different numbers below `size` with Floyd's algorithm, and sorts them. */
function differentRanks(count: number, size: number): number[] {
  const ranks = new Set<number>()
  for (let last = size - count; last < size; last++) {
    const rank = randomInt(last + 1)
    ranks.add(ranks.has(rank) ? last : rank)
  }
  return [...ranks].sort(ascending)
}

/** Defines HRANDFIELD, SRANDMEMBER or ZRANDMEMBER. `withOption` adds the values or scores. */
export function randomMembers(type: CollectionType, withOption?: string): KeyCommand['run'] {
  return (key, [countText, option, ...extra]) => {
    if (countText === undefined) return sample(key, type, 1)[0]?.[0] ?? null
    if (option !== undefined && withOption === undefined) failSyntax()
    const count = integerOf(countText)
    // The count must have a negation in 64 bits.
    if (count < -int64Max)
      fail(`value is out of range, value must between ${-int64Max} and ${int64Max}`)
    if (option === undefined) return membersOf(sample(key, type, Number(count)))
    if (extra.length > 0 || optionOf(option) !== withOption) failSyntax()
    if (count > int64Max / 2n || count < -int64Max / 2n) fail('value is out of range')
    return pairsOf(sample(key, type, Number(count)))
  }
}

/** Defines HSCAN, SSCAN or ZSCAN. */
export function scan(type: CollectionType): KeyCommand['run'] {
  return (key, [cursorText = '', ...words]) => {
    const cursor = beforeZeroByte(cursorText)
    if (!/^\s*(\+?\d{1,20}|-0)$/.test(cursor) || BigInt(cursor) >= 2n ** 64n) fail('invalid cursor')
    const entries = key.entries(type)
    if (entries.length === 0) return ['0', []]
    let [pattern, hasPayloads] = ['*', type !== 'set']
    for (let i = 0; i < words.length; i++) {
      const option = optionOf(words[i])
      const owner = omittingOptions.get(option)
      if (owner !== undefined) {
        if (owner.type !== type)
          fail(`${option.toUpperCase()} option can only be used in ${owner.command}`)
        hasPayloads = false
      } else if (option === 'match') pattern = words[++i] ?? failSyntax()
      else if (option !== 'count' || integerOf(words[++i] ?? failSyntax()) < 1n) failSyntax()
    }
    const steps =
      pattern === '*' ? 0 : sumOf(entries, ([member]) => (member.length + 1) * pattern.length)
    if (steps > matchStepsMax)
      fail('the pattern is too long for a collection of this size: use a shorter one')
    key.steps += steps
    const found =
      pattern === '*' ? entries : entries.filter(([member]) => matchesGlob(pattern, member))
    if (!hasPayloads) return ['0', membersOf(found)]
    return [
      '0',
      found.flatMap(([member, payload]) => [
        member,
        typeof payload === 'number' ? formatDouble(payload) : payload
      ])
    ]
  }
}

const omittingOptions = new Map([
  ['novalues', { type: 'hash', command: 'HSCAN' }],
  ['noscores', { type: 'zset', command: 'ZSCAN' }]
])
