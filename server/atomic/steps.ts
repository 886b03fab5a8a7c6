/**
 * The steps of an atomic write. Each is a command on one key, whose change function runs on that key's proposer. The rules are
 * numbered as in docs/internals/atomic.md.
 */

import { ByteReader, ByteWriter, equalBytes, noBytes } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import type { Conditions } from '../data/conditions.ts'
import { argumentOf, unmetConditionIn } from '../data/key-changes.ts'
import type { ChangeFunction, Command, CommandReply } from '../paxos/command.ts'
import {
  decodeIntent,
  encodeIntent,
  type Intent,
  readToken,
  readTokens,
  writeToken,
  writeTokens
} from './intent-codec.ts'

/** Why a transaction has not committed. `place` is that of a key in the order of the transaction. */
export interface CommitFailure {
  readonly kind: 'unmet' | 'conflict'
  readonly place: number
}

/** What the anchor has decided about a call. `isOwn` says that the attempt which asks is the one that has committed. */
export type Decision = CommitFailure | { readonly kind: 'committed'; readonly isOwn: boolean }

/** What the anchor knows of a transaction. It has no keys of one that is over. */
export interface Standing {
  readonly isPending: boolean
  readonly others: readonly Uint8Array[]
  /** Null unless the transaction has committed. */
  readonly committed: readonly bigint[] | null
}

const kinds = ['committed', 'unmet', 'conflict'] as const
/**
 * The first byte of a lock. `atOnce` fails if the key has an intent, and all others wait for it. `timedAnchor` also returns a
 * time that the voters have confirmed.
 */
const lockKinds = ['atOnce', 'anchor', 'inLine', 'timedAnchor'] as const
export type LockKind = (typeof lockKinds)[number]
const always = () => true
/** No lock has this token. */
export const noToken = 0n
/** The conditions of a check for a value, and a further byte. */
const presenceUnderLock = argumentOf({ ifMatch: '*' }).uint8(1).finish()

/** Says whether the conditions hold. The reply has the key's revision. */
const check: ChangeFunction = {
  name: 'atomic check',
  isReadOnly: true,
  passes: (_intent, argument) => equalBytes(argument, presenceUnderLock),
  apply: (current, argument) => ({
    result: Buffer.of(Number(unmetConditionIn(new ByteReader(argument), current) === null))
  })
}

/** The argument has the conditions, the TTL, and an intent that still lacks its token. Unless it has an expiry, the TTL counts from now. */
const lock: ChangeFunction = {
  name: 'atomic lock',
  isReadOnly: false,
  isIdempotent: true,
  isLock: true,
  passes: (held, argument) =>
    lockKinds[argument[0] ?? 0] === 'atOnce' || isSameAttempt(held, argument),
  apply(current, argument, { intent: held, newToken, nowMs }) {
    if (held !== null && !isSameAttempt(held, argument))
      return { result: failureResult('conflict', 0) }
    const reader = new ByteReader(argument)
    const kind = lockKinds[reader.uint8()]
    const isAnchor = kind === 'anchor' || kind === 'timedAnchor'
    reader.lengthPrefixed()
    const unmet = unmetConditionIn(reader, current)
    const [ttlMs, wanted] = [reader.varint(), decodeIntent(reader)]
    const restsOnTime = kind === 'timedAnchor' || (ttlMs > 0 && !wanted.next?.expiresAtMs)
    if (held !== null) {
      const { token, next } = decodeIntent(held)
      const sinceMs = next?.expiresAtMs ? next.expiresAtMs - ttlMs : nowMs
      return { result: tokenResult(token, sinceMs), restsOnTime }
    }
    if (unmet !== null) return { result: failureResult('unmet', 0) }
    const token = newToken()
    const expiresAtMs = wanted.next?.expiresAtMs || (ttlMs === 0 ? 0 : nowMs + ttlMs)
    const next = wanted.next && { ...wanted.next, expiresAtMs }
    const transaction = isAnchor ? token : wanted.transaction
    const intent = encodeIntent({ ...wanted, transaction, token, next })
    return { intent, result: tokenResult(token, nowMs), restsOnTime, addsNoValue: !next }
  }
}

/** Gives a pending lock its new value (rule 14). The argument is an intent, of which only the token and that value count. */
const stage: ChangeFunction = {
  name: 'atomic stage',
  isReadOnly: false,
  isIdempotent: true,
  passes: always,
  apply(_current, argument, { intent: held }) {
    const { token, next } = decodeIntent(argument)
    const intent = intentOf(held, token)
    if (intent?.committed !== null) return { result: Buffer.of(0) }
    return { intent: encodeIntent({ ...intent, next }), result: Buffer.of(1) }
  }
}

/**
 * Like `stage`, for a lock that has a value already. It gets a new token, so that the earlier value is discarded (rule 9) if a
 * restore brings it back beside the committed anchor. A repeat finds no such lock, and its transaction starts again.
 */
const restage: ChangeFunction = {
  ...stage,
  name: 'atomic restage',
  apply(_current, argument, { intent: held, newToken }) {
    const { token: earlier, next } = decodeIntent(argument)
    const locked = intentOf(held, earlier)
    if (locked === null) return { result: failureResult('conflict', 0) }
    const token = newToken()
    return { intent: encodeIntent({ ...locked, token, next }), result: tokenResult(token) }
  }
}

/** Commits a pending transaction (rule 3). Its receipt is that of the whole call (rule 5). */
const commit: ChangeFunction = {
  name: 'atomic commit',
  isReadOnly: false,
  passes: always,
  apply(_current, argument, { intent: held }) {
    const reader = new ByteReader(argument)
    const transaction = readToken(reader)
    const intent = intentOf(held, transaction)
    if (intent === null) return { result: failureResult('conflict', 0) }
    const committed = readTokens(reader)
    checkInput(committed.length === intent.others.length, 'a commit lacks the token of a key')
    return { intent: encodeIntent({ ...intent, committed }), result: committedResult(transaction) }
  }
}

/** Changes nothing. As a repeat, it leaves its argument as the receipt of the call, which keeps an earlier attempt from committing. */
const fail: ChangeFunction = {
  name: 'atomic fail',
  isReadOnly: false,
  passes: always,
  apply: (_current, argument) => ({ result: argument.subarray(0, 2) })
}

const ask: ChangeFunction = {
  name: 'atomic ask',
  isReadOnly: true,
  passes: always,
  apply: (_current, argument, { intent: held }) => ({
    result: standingResult(intentOf(held, readToken(new ByteReader(argument))), true)
  })
}

/** Like `ask`, but it ends a pending transaction by removing the anchor's intent. */
const abort: ChangeFunction = {
  name: 'atomic abort',
  isReadOnly: false,
  isIdempotent: true,
  passes: always,
  apply(_current, argument, { intent: held }) {
    const intent = intentOf(held, readToken(new ByteReader(argument)))
    const result = standingResult(intent, false)
    return intent?.committed === null ? { intent: null, result } : { result }
  }
}

/** Removes the intent of one transaction (rule 7), and applies it if it has the token that the commit has named (rule 9). */
const release: ChangeFunction = {
  name: 'atomic release',
  isReadOnly: false,
  isIdempotent: true,
  passes: always,
  apply(current, argument, { intent: held }) {
    const reader = new ByteReader(argument)
    const [anchor, transaction] = [reader.lengthPrefixed(), readToken(reader)]
    const intent = held && decodeIntent(held)
    if (intent?.transaction !== transaction || !equalBytes(intent.anchor, anchor)) return {}
    const wanted = readToken(reader) === intent.token ? intent.next : undefined
    const next = wanted && { ...wanted, meta: wanted.meta ?? current?.meta ?? [] }
    const result = Buffer.of(1)
    return next === undefined ? { intent: null, result } : { intent: null, next, result }
  }
}

export const atomicSteps: readonly ChangeFunction[] = [
  check,
  lock,
  stage,
  restage,
  commit,
  fail,
  ask,
  abort,
  release
]

/** Whether a command with this function may remove an intent. */
export function mayUnlock(change: ChangeFunction): boolean {
  return change === abort || change === release
}

export function checkCommand(conditions: Conditions | undefined): Command {
  return { change: check, argument: argumentOf(conditions).finish() }
}

/** Its reply `holds` if the key has a value. With `passesLock`, it does not wait for an intent. */
export function presenceCommand(passesLock: boolean): Command {
  return passesLock
    ? { change: check, argument: presenceUnderLock }
    : checkCommand({ ifMatch: '*' })
}

export function holds({ result }: CommandReply): boolean {
  return result[0] === 1
}

/** Locks a key if its conditions hold. The intent of an anchor has `noToken` as its transaction. A `ttlMs` of 0 means never. */
export function lockCommand(
  kind: LockKind,
  wanted: Omit<Intent, 'token' | 'committed'>,
  conditions: Conditions | undefined,
  ttlMs: number
): Command {
  const head = new ByteWriter().uint8(lockKinds.indexOf(kind)).lengthPrefixed(wanted.attempt)
  const parts = [
    head.finish(),
    argumentOf(conditions).varint(ttlMs).finish(),
    encodeIntent({ ...wanted, token: noToken, committed: null })
  ]
  return { change: lock, argument: Buffer.concat(parts) }
}

/** Returns the attempt of a lock that waits while its transaction holds other keys. Returns null for any other command. */
export function waitingAttemptOf({ change, argument }: Command): Uint8Array | null {
  const isInLine = change === lock && lockKinds[argument[0] ?? 0] === 'inLine'
  return isInLine ? new ByteReader(argument, 1).lengthPrefixed() : null
}

/** Returns the token of the lock, or why the key at this place was not locked. */
export function lockOutcomeOf({ result }: CommandReply, place: number): bigint | CommitFailure {
  if (result[0] === 0) return readToken(new ByteReader(result, 1))
  return { kind: result[0] === kinds.indexOf('unmet') ? 'unmet' : 'conflict', place }
}

/** Returns the time from which the TTLs of a call count, given the reply to a `timedAnchor` that has succeeded. */
export function timeOfLock({ result }: CommandReply): number {
  const reader = new ByteReader(result, 1)
  readToken(reader)
  return reader.varint()
}

/** Its reply `holds` unless the lock with this token is gone. */
export function stageCommand(token: bigint, next: Intent['next']): Command {
  const unused = { attempt: noBytes, anchor: noBytes, transaction: noToken, others: [] }
  return { change: stage, argument: encodeIntent({ ...unused, token, committed: null, next }) }
}

/** Only for a key after the anchor. `lockOutcomeOf` reads its reply. */
export function restageCommand(token: bigint, next: Intent['next']): Command {
  return { ...stageCommand(token, next), change: restage }
}

/** `tokens` are those of the other keys. */
export function commitCommand(transaction: bigint, tokens: readonly bigint[]): Command {
  const writer = writeTokens(writeToken(new ByteWriter(), transaction), tokens)
  return { change: commit, argument: writer.finish() }
}

export function failCommand({ kind, place }: CommitFailure): Command {
  return { change: fail, argument: failureResult(kind, place) }
}

/** Reads the reply to a commit, to a `failCommand`, or to the search for their receipt. */
export function decisionOf({ result }: CommandReply, transaction = noToken): Decision {
  const kind = kinds[result[0] ?? -1]
  checkInput(kind !== undefined, 'the anchor has returned no decision')
  if (kind !== 'committed') return { kind, place: result[1] ?? 0 }
  return { kind, isOwn: equalBytes(result, committedResult(transaction)) }
}

/** Asks the anchor about a transaction. With `aborts`, the transaction is no longer pending afterwards. */
export function askCommand(transaction: bigint, aborts: boolean): Command {
  const argument = writeToken(new ByteWriter(), transaction).finish()
  return { change: aborts ? abort : ask, argument }
}

export function standingOf({ result }: CommandReply): Standing | null {
  if (result.length === 0) return null
  const { others, committed } = decodeIntent(result.subarray(1))
  return { isPending: result[0] === 1 && committed === null, others, committed }
}

/** With `noToken`, the intent is discarded. The result is empty if the key had no intent of that transaction. */
export function releaseCommand(anchor: Uint8Array, transaction: bigint, token: bigint): Command {
  const writer = writeToken(writeToken(new ByteWriter().lengthPrefixed(anchor), transaction), token)
  return { change: release, argument: writer.finish() }
}

/** Returns the key's intent if it has this token, which no other intent of the key has. On an anchor, the token names the transaction. */
function intentOf(held: Uint8Array | null, transaction: bigint): Intent | null {
  const intent = held && decodeIntent(held)
  return intent?.token === transaction ? intent : null
}

/** An intent begins with its attempt, and so does the argument of a lock after its first byte. */
function isSameAttempt(held: Uint8Array, argument: Uint8Array): boolean {
  return equalBytes(
    new ByteReader(held).lengthPrefixed(),
    new ByteReader(argument, 1).lengthPrefixed()
  )
}

function tokenResult(token: bigint, timeMs = 0): Buffer {
  return writeToken(new ByteWriter().uint8(0), token).varint(timeMs).finish()
}

function failureResult(kind: CommitFailure['kind'], place: number): Buffer {
  return Buffer.of(kinds.indexOf(kind), place)
}

/** A longer result would make its receipt be evicted by a round of its own. The low 48 bits of a token repeat only after two days. */
function committedResult(transaction: bigint): Buffer {
  const writer = new ByteWriter().uint8(kinds.indexOf('committed'))
  return writer.uint48(Number(BigInt.asUintN(48, transaction))).finish()
}

function standingResult(intent: Intent | null, staysPending: boolean): Uint8Array {
  if (intent === null) return noBytes
  return Buffer.concat([
    Buffer.of(Number(staysPending)),
    encodeIntent({ ...intent, next: undefined })
  ])
}
