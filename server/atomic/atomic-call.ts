import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Meta } from '../../storage/versions/version.ts'
import type { Conditions } from '../data/conditions.ts'
import type { CommandIdentity } from '../paxos/command.ts'
import type { RequestDeadline, RequestRecord } from '../process/request-record.ts'
import type { Decision } from './steps.ts'

export interface KeyPut {
  readonly value: Uint8Array
  readonly contentType: string
  /** 0 means never, unless the put has `expiresAtMs`. */
  readonly ttlMs: number
  /** The value gets the expiry of the value that the conditions name. The coordinator reads it into `expiresAtMs`. */
  readonly keepsExpiry?: boolean | undefined
  readonly expiresAtMs?: number
  /** Without it, the key keeps its metadata. */
  readonly meta?: Meta | undefined
}

/** What a call checks and does on one of its keys. */
export interface KeyPart {
  readonly key: ObjectKey
  readonly conditions?: Conditions | undefined
  /** The new value, null for a delete, and undefined for a key that is only checked or read. */
  readonly write?: KeyPut | null | undefined
}

/** One call of a client. Its parts are in the order of their keys, so the first is the anchor. */
export interface AtomicCall {
  readonly anchor: KeyPart
  readonly parts: readonly KeyPart[]
  readonly identity: CommandIdentity | undefined
  readonly request: RequestRecord
  /** The call needs a time that the voters of its anchor have confirmed. */
  readonly isTimed?: boolean
  /** Limits the wait for other transactions in place of the request's deadline. Each step then has the request's whole timeout. */
  readonly patience?: RequestDeadline | undefined
}

/** The first attempt of a call reads without locks. A later one locks the keys before it reads them. */
export type AttemptTurn = 'first' | 'later'

/** A decision with a receipt holds for all attempts of the call. */
export type CallOutcome = Decision & { readonly hasReceipt?: boolean }

/** The outcome of a call that has written nothing, and whose checks or reads have held at one instant. */
export const proven = { kind: 'committed', isOwn: false } as const
export const conflict = { kind: 'conflict', place: 0 } as const

/** Returns the deadline whose first half a call may spend waiting for other transactions. */
export function patienceOf({ patience, request }: AtomicCall): RequestDeadline {
  return patience ?? request.deadline
}

/** Returns the request for the next step of a call. If the call has `patience`, the step gets this many timeouts from now on. */
export function requestOfStep({ patience, request }: AtomicCall, timeouts = 1): RequestRecord {
  if (patience === undefined) return request
  const { deadline, trace, hasLeft } = request
  const extraMs = (timeouts - 1) * deadline.timeoutMs
  return { deadline: deadline.restarted().allowing(extraMs), trace, hasLeft }
}

export function hasWrites(parts: readonly KeyPart[]): boolean {
  return parts.some(({ write }) => write !== undefined)
}
