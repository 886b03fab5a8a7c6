/** The commands that apply to a key of any type. */

import { isInt64 } from '../../data/key-changes.ts'
import { ok, status } from '../reply.ts'
import {
  beforeZeroByte,
  commandsOf,
  fail,
  integerOf,
  type KeyCommand,
  optionOf
} from './key-command.ts'

const { reads, writes } = commandsOf('keys')

/** How a command counts time: its unit, and whether it counts from now or from 1970. */
export interface TimeScale {
  readonly unitMs: bigint
  readonly isRelative: boolean
}

export const timeScales = {
  ex: { unitMs: 1000n, isRelative: true },
  px: { unitMs: 1n, isRelative: true },
  exat: { unitMs: 1000n, isRelative: false },
  pxat: { unitMs: 1n, isRelative: false }
} as const

/** A command that takes several keys may only repeat the name of the open key. */
export const genericCommands: readonly KeyCommand[] = [
  ...['del', 'unlink'].map((name) => writes(name, -2, (key) => Number(key.delete()))),
  ...['exists', 'touch'].map((name) =>
    reads(name, -2, (key, more) => (key.exists ? 1 + more.length : 0))
  ),
  writes('rename', 3, (key) => (key.exists ? ok : fail('no such key'))),
  reads('type', 2, (key) => status(key.type)),
  expire('expire', timeScales.ex),
  expire('pexpire', timeScales.px),
  expire('expireat', timeScales.exat),
  expire('pexpireat', timeScales.pxat),
  timeToLive('ttl', timeScales.ex),
  timeToLive('pttl', timeScales.px),
  timeToLive('expiretime', timeScales.exat),
  timeToLive('pexpiretime', timeScales.pxat),
  writes('persist', 2, (key) => {
    if (key.expiresAtMs === null) return 0
    key.expireAt(null)
    return 1
  })
]

/** Converts a time to milliseconds since 1970. Returns null if it overflows. */
export function absoluteMs(time: bigint, scale: TimeScale, nowMs: bigint): bigint | null {
  const ms = time * scale.unitMs
  const atMs = scale.isRelative ? ms + nowMs : ms
  return isInt64(ms) && isInt64(atMs) ? atMs : null
}

export function failExpiry(name: string): never {
  fail(`invalid expire time in '${name}' command`)
}

function expire(name: string, scale: TimeScale): KeyCommand {
  return writes(name, -3, (key, [time, ...words]) => {
    const unknown = words.find((word) => !/^(nx|xx|gt|lt)$/.test(optionOf(word)))
    if (unknown !== undefined) fail(`Unsupported option ${beforeZeroByte(unknown)}`)
    const options = new Set(words.map(optionOf))
    if (options.has('nx') && options.size > 1)
      fail('NX and XX, GT or LT options at the same time are not compatible')
    if (options.has('gt') && options.has('lt'))
      fail('GT and LT options at the same time are not compatible')
    const atMs = absoluteMs(integerOf(time), scale, key.nowMs) ?? failExpiry(name)
    const beforeMs = key.expiresAtMs
    const isRefused =
      beforeMs === null
        ? options.has('xx') || options.has('gt')
        : options.has('nx') ||
          (options.has('gt') && atMs <= beforeMs) ||
          (options.has('lt') && atMs >= beforeMs)
    if (!key.exists || isRefused) return 0
    key.expireAt(atMs)
    return 1
  })
}

function timeToLive(name: string, { unitMs, isRelative }: TimeScale): KeyCommand {
  return reads(name, 2, ({ exists, expiresAtMs, nowMs }) => {
    if (expiresAtMs === null) return exists ? -1 : -2
    return (expiresAtMs - (isRelative ? nowMs : 0n) + unitMs / 2n) / unitMs
  })
}
