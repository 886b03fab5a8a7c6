/** The idempotency keys that make a write in a consistent bucket safe to repeat (docs/internals/requests.md#repeats-by-a-client). */
import type { Call } from './call.ts'
import type { AnnealClientError } from './client-error.ts'

export const idempotencyKeyHeader = 'idempotency-key'

/**
 * How long the cluster's time from a refusal is used. The refusal of a hot key may name a time that is ahead of the
 * cluster's, and that must not shift the keys of all later writes.
 */
const offsetLifeMs = 60_000

/** Makes idempotency keys. A key begins with the cluster's time, which is taken to be the client's until a node objects. */
export class IdempotencyKeys {
  #offsetMs = 0
  /** When the offset is forgotten, by `performance.now`. */
  #forgetAtMs = 0

  /** Returns a new UUID of version 7 (RFC 9562). */
  next(): string {
    const offsetMs = performance.now() < this.#forgetAtMs ? this.#offsetMs : 0
    const time = (Date.now() + offsetMs).toString(16).padStart(12, '0')
    const bytes = crypto.getRandomValues(new Uint8Array(9))
    const random = Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')
    // The digit 7 is the version, and the digit 8 has the two bits of the variant.
    return `${time.slice(0, 8)}-${time.slice(8)}-7${random.slice(0, 3)}-8${random.slice(3, 6)}-${random.slice(6)}`
  }

  /** Takes over the cluster's time from the error `idempotency_key_expired`. */
  learnTimeFrom({ problem }: AnnealClientError): void {
    const clusterTimeMs = problem['clusterTimeMs']
    if (typeof clusterTimeMs !== 'number') return
    this.#offsetMs = Math.ceil(clusterTimeMs) - Date.now()
    this.#forgetAtMs = performance.now() + offsetLifeMs
  }
}

/** Returns the call for an attempt that no open attempt precedes. A bucket that is not consistent ignores its key. */
export function firstAttemptOf(call: Call, key: string): Call {
  const headers = new Map(call.headers).set(idempotencyKeyHeader, key)
  return { ...call, headers, idempotency: 'first attempt' }
}

/**
 * Returns the call that repeats an attempt whose outcome is unknown. It accepts a refusal only with a receipt. Without
 * one, the first attempt could still arrive and take effect.
 */
export function repeatOf(first: Call): Call {
  const isAccepted: Call['isAccepted'] = (answer) =>
    first.isAccepted?.(answer) === true && answer.hasReceipt()
  return { ...first, idempotency: 'repeat', isSafeToRetry: true, isAccepted }
}
