/** What a caller gives to `ComputedWrite`, and what it gets. */

import type { Value } from '../paxos/command.ts'

/** What a computation must know of a key. With `presence`, it finds a value without bytes. With `nothing`, the key looks as if it had never been written, and the computation writes it whatever it finds. */
export type KeyNeed = 'nothing' | 'presence' | 'value'

/** A key as a computation finds it. */
export interface ComputedKey {
  readonly value: Value | null
  readonly revision: bigint
}

export interface Computed {
  /** For each key its new value, null for a delete, or undefined if it stays as it is. */
  readonly nexts: readonly (Value | null | undefined)[]
  readonly result: Uint8Array
  /** See `Effect.restsOnTime`. */
  readonly restsOnTime: boolean
}

/** The computation has had no effect, and must run again with this much memory. */
export interface LackOfRoom {
  readonly neededBytes: number
}

/** What a caller does to several keys. */
export interface Computation {
  /** Distinct keys. Only a computation that reads may have more than `atomicKeysMax`, and it then fails at its first conflict. */
  readonly keys: readonly { readonly name: Buffer; readonly need: KeyNeed }[]
  readonly isReadOnly: boolean
  /** Whether the result depends on a revision, which also changes if a missing key is written and deleted again. */
  readonly comparesRevisions: boolean
  /** The memory that the caller has reserved for the values of the keys. */
  readonly roomBytes: number
  /** It may be called several times, so it must have no side effect. `found` is in the order of `keys`. */
  compute(found: readonly ComputedKey[], nowMs: number): Promise<Computed | LackOfRoom>
}

export const unwrittenKey: ComputedKey = { value: null, revision: 0n }
