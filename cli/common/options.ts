import { InvalidArgumentError, Option } from 'commander'
import type { Quorum } from '../../client/index.ts'
import {
  decimalPattern,
  hasThousandsPoint,
  isUnexpandedPath,
  thousandsPointAdvice,
  unexpandedPathAdvice
} from '../../core/typed-text.ts'
import { quorumNames } from '../../ring/replication.ts'
import { ttlSecondsMax } from '../../server/cluster/buckets/bucket-record.ts'
import { parseByteSize } from '../../server/config/byte-size.ts'
import { parseDurationMs } from '../../server/config/duration.ts'

/** Returns a further sentence for the refusal of a number such as 86.400, or nothing. */
export function pointAdviceFor(text: string): string {
  return hasThousandsPoint(text) ? ` In ${text}, ${thousandsPointAdvice}.` : ''
}

/** Parses a duration such as `1h30m` into seconds. A bare number means seconds. */
export function timeToLive(text: string): number {
  const seconds = /^\d+$/.test(text) ? Number(text) : (parseDurationMs(text) ?? NaN) / 1000
  if (Number.isInteger(seconds) && seconds <= ttlSecondsMax) return seconds
  throw new InvalidArgumentError(
    `It takes a time such as 90s, 15m, 1h30m or 7d, at most 100 years, or 0 for never.${pointAdviceFor(text)}`
  )
}

export function ttlOption(byDefault = "the bucket's"): Option {
  const meaning = `time to live, such as 90s or 1h; 0 for never (default: ${byDefault})`
  return new Option('--ttl <time>', meaning).argParser(timeToLive)
}

export function quorumOption(
  name: 'r' | 'w',
  meaning = name === 'r' ? 'the read quorum' : 'the write quorum'
): Option {
  return new Option(`--${name} <quorum>`, `${meaning}; a number or a name`)
    .choices(quorumNames)
    .argParser(parseQuorum)
}

function parseQuorum(text: string): Quorum {
  const name = quorumNames.find((candidate) => candidate === text)
  if (name !== undefined) return name
  if (/^[1-9][0-9]{0,2}$/.test(text)) return Number(text)
  throw new InvalidArgumentError(`It takes a number, or ${quorumNames.join(', ')}.`)
}

export function ifMatchOption(): Option {
  return new Option(
    '--if-match <etag>',
    'only if the key has this ETag; atomic in a consistent bucket, and refused in lww'
  )
}

export function reviveOption(): Option {
  return new Option(
    '--revive <ttl>',
    'give expired values this time to live, such as 7d; 0 for none'
  ).argParser(timeToLive)
}

export function rateOption(): Option {
  const meaning = 'the maximum rate in bytes per second, such as 10MiB'
  return new Option('--rate <size>', meaning).argParser((text) => {
    const bytes = /^[0-9]+$/.test(text) ? Number(text) : parseByteSize(text)
    if (bytes !== null && bytes >= 1024 && bytes <= 2 ** 40) return bytes
    throw new InvalidArgumentError(
      `It takes a size from 1KiB to 1TiB, such as 10MiB.${pointAdviceFor(text)}`
    )
  })
}

/** Rejects an empty name, which usually comes from an unset variable and would mean the working directory, and one that a shell has not expanded. */
export function directoryName(text: string): string {
  if (isUnexpandedPath(text))
    throw new InvalidArgumentError(`It takes a directory, and ${unexpandedPathAdvice}.`)
  if (text !== '') return text
  throw new InvalidArgumentError('It takes a directory.')
}

/** Returns a parser for an integer in a range. */
export function wholeNumber(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text)
    if (/^[0-9]+$/.test(text) && value >= min && value <= max) return value
    throw new InvalidArgumentError(`It takes a whole number from ${min} to ${max}.`)
  }
}

/** Returns a parser for a time in seconds, from `min` to one hour. */
export function secondsFrom(min: number): (text: string) => number {
  return (text) => {
    const value = Number(text)
    if (new RegExp(`^${decimalPattern}$`).test(text) && value >= min && value <= 3600) return value
    throw new InvalidArgumentError(`It takes a number from ${min} to 3600.${pointAdviceFor(text)}`)
  }
}

/** Returns a parser for a comma-separated list of the allowed names. */
export function listOf<Name extends string>(allowed: readonly Name[]): (text: string) => Name[] {
  return (text) =>
    text.split(',').map((given) => {
      const name = allowed.find((candidate) => candidate === given.trim().toLowerCase())
      if (name !== undefined) return name
      throw new InvalidArgumentError(`It takes ${allowed.join(', ')}, not: ${given}.`)
    })
}
