/**
 * The change functions of put, delete, increment and touch. Each argument starts with the conditions. Each result is one
 * byte for its verdict and then a text, because a lost compare-and-set is too common to be thrown.
 */
import { asBuffer, ByteReader, ByteWriter, latin1Bytes, latin1Of } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import type {
  ChangeFunction,
  Command,
  CommandReply,
  CurrentValue,
  Effect,
  Value
} from '../paxos/command.ts'
import { type Conditions, unmetCondition } from './conditions.ts'

const verdicts = [
  'applied',
  'precondition_failed',
  'not_found',
  'wrong_type',
  'bad_parameter'
] as const
const integerCharactersMax = 20

const put = conditional('put', (_, reader, nowMs) => ({
  next: readValue(reader, nowMs),
  result: resultOf('applied', String(nowMs))
}))

const replace = conditional('replace', (current, reader, nowMs) => {
  const value = readValue(reader, nowMs)
  const { expiresAtMs } = current ?? value
  return { next: { ...value, expiresAtMs }, result: resultOf('applied', String(nowMs)) }
})

const remove = conditional('delete', () => ({ next: null, result: resultOf('applied') }))

const increment = conditional('increment', (current, reader, nowMs) => {
  const [ttlMs, by] = [reader.varint(), BigInt(reader.string())]
  const before =
    current === null
      ? 0n
      : parseInt64(asBuffer(current.bytes).toString('latin1', 0, integerCharactersMax + 1))
  if (before === null) {
    const message =
      'the value is not a decimal integer of 64 bits, so it cannot be incremented: write a number, or delete the key'
    return { result: resultOf('wrong_type', message) }
  }
  const sum = before + by
  if (!isInt64(sum))
    return {
      result: resultOf(
        'bad_parameter',
        `${before} plus ${by} does not fit in a signed integer of 64 bits`
      )
    }
  const { contentType, meta, expiresAtMs } = current ?? {
    contentType: 'text/plain',
    meta: [],
    expiresAtMs: expiryOf(ttlMs, nowMs)
  }
  const result = resultOf('applied', String(sum))
  return { next: { bytes: result.subarray(1), contentType, meta, expiresAtMs }, result }
})

const touch = conditional('touch', (current, reader, nowMs) => {
  if (current === null) return { result: resultOf('not_found', 'the key has no value') }
  return {
    next: { ...current, expiresAtMs: expiryOf(reader.varint(), nowMs) },
    result: resultOf('applied')
  }
})

export const keyChanges: readonly ChangeFunction[] = [put, replace, remove, increment, touch]

/** Writes a value. `ttlMs` applies if the value names no expiry, and 0 means never. The result is the time of the write. */
export function putCommand(value: Value, ttlMs: number, conditions?: Conditions): Command {
  const { bytes, contentType, meta, expiresAtMs } = value
  const writer = argumentOf(conditions)
    .varint(ttlMs)
    .varint(expiresAtMs)
    .string(contentType)
    .varint(meta.length)
  for (const [name, text] of meta) writer.string(name).string(text)
  return { change: put, argument: Buffer.concat([writer.finish(), bytes]) }
}

/** Like `putCommand`, but a key that has a value keeps its expiry. */
export function replaceCommand(value: Value, ttlMs: number, conditions?: Conditions): Command {
  return { change: replace, argument: putCommand(value, ttlMs, conditions).argument }
}

/** Reads the value that `putCommand` has written. */
function readValue(reader: ByteReader, nowMs: number): Value {
  const [ttlMs, atMs, contentType] = [reader.varint(), reader.varint(), reader.string()]
  const meta = reader.list(() => [reader.string(), reader.string()] as const)
  const bytes = reader.bytes(reader.remaining)
  return { bytes, contentType, meta, expiresAtMs: atMs || expiryOf(ttlMs, nowMs) }
}

export function deleteCommand(conditions?: Conditions): Command {
  return { change: remove, argument: argumentOf(conditions).finish() }
}

/** Adds to a number. A key without a value starts at 0 and gets `ttlMs`. The result is the sum. */
export function incrementCommand(by: bigint, ttlMs: number, conditions?: Conditions): Command {
  return {
    change: increment,
    argument: argumentOf(conditions).varint(ttlMs).string(String(by)).finish()
  }
}

export function touchCommand(ttlMs: number, conditions?: Conditions): Command {
  return { change: touch, argument: argumentOf(conditions).varint(ttlMs).finish() }
}

export function isApplied(result: Uint8Array): boolean {
  return result[0] === verdicts.indexOf('applied')
}

/** Throws the verdict of a command, unless it was applied. With the detail `receipt`, that verdict holds for all its attempts. */
export function checkApplied({ result, hasReceipt }: CommandReply): void {
  const verdict = verdicts[result[0] ?? -1] ?? 'internal'
  if (verdict === 'applied') return
  const applied = verdict === 'internal' ? 'unknown' : false
  throw new AnnealError(
    verdict,
    textOfResult(result),
    hasReceipt ? { applied, receipt: true } : { applied }
  )
}

export function textOfResult(result: Uint8Array): string {
  return latin1Of(result.subarray(1))
}

/** Parses a signed integer of 64 bits without a plus sign, leading zeros or spaces. Returns null for any other text. */
export function parseInt64(text: string): bigint | null {
  if (!/^(0|-?[1-9]\d{0,18})$/.test(text)) return null
  const value = BigInt(text)
  return isInt64(value) ? value : null
}

export function isInt64(value: bigint): boolean {
  return BigInt.asIntN(64, value) === value
}

function expiryOf(ttlMs: number, nowMs: number): number {
  return ttlMs === 0 ? 0 : nowMs + ttlMs
}

function resultOf(verdict: (typeof verdicts)[number], text = ''): Buffer {
  return latin1Bytes(String.fromCharCode(verdicts.indexOf(verdict)) + text)
}

/** Defines a change function that runs only if its conditions hold. */
function conditional(
  name: string,
  change: (current: CurrentValue | null, rest: ByteReader, nowMs: number) => Effect
): ChangeFunction {
  return {
    name,
    isReadOnly: false,
    apply(current, argument, { nowMs }) {
      const reader = new ByteReader(argument)
      const unmet = unmetConditionIn(reader, current)
      return unmet === null
        ? change(current, reader, nowMs)
        : { result: resultOf('precondition_failed', unmet) }
    }
  }
}

/** Reads the conditions that `argumentOf` has written, and says which of them does not hold. Returns null if all hold. */
export function unmetConditionIn(reader: ByteReader, current: CurrentValue | null): string | null {
  const bits = reader.uint8()
  const conditions = {
    ifMatch: bits & 1 ? reader.string() : undefined,
    ifNoneMatch: bits & 2 ? reader.string() : undefined
  }
  return unmetCondition(conditions, current && String(current.revision))
}

/** Starts an argument: one bit for each condition that is given, and then their texts. */
export function argumentOf({ ifMatch, ifNoneMatch }: Conditions = {}): ByteWriter {
  const texts = [ifMatch, ifNoneMatch]
  const writer = new ByteWriter().uint8(
    texts.reduce((bits, text, i) => (text === undefined ? bits : bits | (1 << i)), 0)
  )
  for (const text of texts) if (text !== undefined) writer.string(text)
  return writer
}
