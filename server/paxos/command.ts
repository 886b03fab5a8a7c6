import { ByteReader, noBytes } from '../../core/bytes.ts'
import { AnnealError, withDetails } from '../../core/errors.ts'
import type { StoredIntent } from '../../storage/versions/acceptance.ts'
import type { Meta } from '../../storage/versions/version.ts'

/** The content of a consistent key. */
export interface Value {
  readonly bytes: Uint8Array
  readonly contentType: string
  readonly meta: Meta
  /** By the wall clock, in whole milliseconds. 0 means never. */
  readonly expiresAtMs: number
}

export interface CurrentValue extends Value {
  readonly revision: bigint
}

/** What a change function may know beside the value and its argument. */
interface Circumstances {
  /** The cluster's time. It is the same for all commands of a round. */
  readonly nowMs: number
  readonly key: Uint8Array
  /** The revision of the key's last write, which may be a delete. 0 if the key has no row. */
  readonly revision: bigint
  /** The key's intent. It is null for a function that passes none. */
  readonly intent: Uint8Array | null
  /** Returns a number that no other call for this key returns, and that is not 0. Call it at most once, and only to set an intent. */
  readonly newToken: () => bigint
}

export interface Effect {
  /** The new value, or null to delete the key. Without this field, the key stays as it is. */
  readonly next?: Value | null
  /** The new intent, or null to remove it. Neither changes the revision. */
  readonly intent?: Uint8Array | null
  readonly result?: Uint8Array
  /** The function has compared an expiry with the time. It need not say so if `next` has an expiry. */
  readonly restsOnTime?: boolean
  /** The new intent has no value, so a nearly full disk takes it like a delete. */
  readonly addsNoValue?: boolean
}

/**
 * A function from the value of a key to its next value and a result. It runs on the key's proposer, so every node must know it
 * under the same name.
 */
export interface ChangeFunction {
  readonly name: string
  /** The function never returns `next`, so its command has had no effect after any failure. */
  readonly isReadOnly: boolean
  /** A second copy of the command does no harm, however late it comes. So the command is repeated without an id, and leaves no receipt. */
  readonly isIdempotent?: boolean
  /** Whether the command runs although the key has this intent. Otherwise it waits until the intent is resolved. */
  readonly passes?: (intent: Uint8Array, argument: Uint8Array) => boolean
  /** The command sets an intent, and its caller needs time to remove it again. So it does not wait until its deadline. */
  readonly isLock?: boolean
  /**
   * `current` is null for a key that is missing, deleted or expired. The argument may come from a peer. The function may be
   * called several times for one command, so it must have no side effect. If it throws, its command alone fails and changes
   * nothing. That error is as linearizable as a result. The other commands of the key wait for an asynchronous function.
   */
  apply(
    current: CurrentValue | null,
    argument: Uint8Array,
    circumstances: Circumstances
  ): Effect | Promise<Effect>
}

/** One call of a change function. Concurrent commands have no order, even if they come from one caller. */
export interface Command {
  readonly change: ChangeFunction
  readonly argument: Uint8Array
  /** Makes a write safe to repeat. If the caller gives none, `CommandRouter.run` does. */
  readonly identity?: CommandIdentity | undefined
  /** See `RequestRecord.hasLeft`. `CommandRouter.run` sets it for a command that may write. */
  readonly hasLeft?: (() => boolean) | undefined
}

/** What all attempts of a command share. See docs/internals/consistent.md#receipts. */
export interface CommandIdentity {
  /** Unique bytes that begin with the cluster's time at the first attempt, as a UUID of version 7 does. */
  readonly id: Uint8Array
  /** A checksum of the client's request, which shows that an id was used for another. It has 32 bits. */
  readonly fingerprint: number
  /** No earlier attempt can have had an effect, and the sender discards the answer to this one if it makes another. */
  readonly isFirstAttempt: boolean
}

export function timeOfId(id: Uint8Array): number {
  return new ByteReader(id).uint48()
}

/** Refuses an attempt because the key cannot tell whether its command has been applied. `clusterTimeMs` would do for a new id. */
export function idExpired(why: string, clusterTimeMs: number): AnnealError {
  const message = `the time in the Idempotency-Key ${why}, so this attempt was not applied. If it was the only one, retry with a new key of the time in clusterTimeMs, or without a key. Otherwise the outcome of the earlier attempts is unknown`
  return new AnnealError('idempotency_key_expired', message, { applied: false, clusterTimeMs })
}

export interface CommandReply {
  readonly result: Uint8Array
  /** The key's revision after the command. See `Circumstances`. */
  readonly revision: bigint
  /** The key's expiry after the command. 0 means never. */
  readonly expiresAtMs: number
  /** The key has a receipt of the command, so no other attempt can take effect. */
  readonly hasReceipt: boolean
  readonly proposer: string
  /** The number of replicas that have voted, and of those that were asked. */
  readonly answered: number
  readonly asked: number
}

/** How one attempt of a command ends. `declined` means that it has had no effect, and may be tried elsewhere. */
export type CommandOutcome = CommandReply | AnnealError | 'declined'

/**
 * Reads a key. The round supplies the result: the encoded object with the version that is chosen at its end, or no bytes if
 * the key has no row. That version is a tombstone if the value has expired, so the caller must not consult its own clock.
 * Only the holder of a lock may pass an intent: see `reservedRead`.
 */
export const readVersion: Command = {
  change: {
    name: 'read',
    isReadOnly: true,
    passes: (_intent, argument) => argument[6] === 1,
    apply: () => ({})
  },
  argument: noBytes
}

/** Changes nothing, and leaves no receipt. With the identity of another command, its reply is that command's receipt, if there is one. */
export const findReceipt: Command = {
  change: { name: 'receipt', isReadOnly: true, passes: () => true, apply: () => ({}) },
  argument: noBytes
}

/** Evicts the receipts whose window is over (rule 7 of receipts). The value and its revision stay. */
export const evictReceipts: Command = {
  change: { name: 'evict', isReadOnly: false, apply: () => ({}) },
  argument: noBytes
}

/** A command has had no effect, because it must wait for an intent. Its client sees this error only if that takes too long. */
export class KeyLockedError extends AnnealError {
  readonly intent: StoredIntent

  constructor(intent: StoredIntent) {
    const message =
      'an atomic write has locked the key, and could not be finished in time, so nothing was changed: retry, and run `anneal status` if this persists'
    super('timeout', message, { applied: false })
    this.intent = intent
  }
}

/** Adds `applied: false` to an error. */
export function notApplied(thrown: unknown): AnnealError {
  return withDetails(thrown, { applied: false })
}

export function outcomeUnknown(code: 'timeout' | 'quorum_unavailable', why: string): AnnealError {
  const message = `${why}, so the outcome is unknown: the change may still take effect; repeat it only if applying it twice does no harm`
  return new AnnealError(code, message, { applied: 'unknown' })
}
