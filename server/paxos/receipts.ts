/**
 * The receipts of a consistent key, which make a command safe to repeat. They are part of the key's version, so Paxos decides
 * them together with its value. The rules are numbered as in docs/internals/consistent.md#receipts.
 */

import { compareBytes, equalBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { clockSkewMsMax, receiptsBytesMax } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import type { StoredReceipts } from '../../storage/versions/acceptance.ts'
import {
  bytesOfReceipt,
  decodeReceipt,
  decodeReceiptList,
  encodeReceipt,
  encodeReceiptList,
  type Receipt,
  type ReceiptList
} from '../../storage/versions/receipt-codec.ts'
import { type CommandIdentity, idExpired, timeOfId } from './command.ts'

/**
 * Every write of a key carries all its receipts, so they are few. Most repeats come within seconds, and so the receipts that
 * are older than a quarter of the window get less room.
 */
const receiptsMax = { recent: 128, old: 8 }
/** The collector's clock may be ahead of the next proposer's, which must refuse the ids of a collected key as too old. */
const collectionMarginMs = 4 * clockSkewMsMax

/** The receipts of one key during a round. */
export class Receipts {
  readonly #nowMs: number
  readonly #windowMs: number
  readonly #stored: StoredReceipts | undefined
  /** Null until a command needs them, which a read never does. */
  #decoded: ReceiptList | null = null
  #hasChanged = false

  /** `nowMs` is the time of the round. A command can be repeated for `windowMs` after its first attempt. */
  constructor(stored: StoredReceipts | undefined, nowMs: number, windowMs: number) {
    this.#stored = stored
    this.#nowMs = nowMs
    this.#windowMs = windowMs
  }

  /**
   * Returns the receipt of an earlier attempt, or null if the command has certainly not been applied and may run.
   *
   * Errors: `idempotency_key_reused`; `idempotency_key_expired` if the key cannot tell; DecodeError.
   */
  find({ id, fingerprint }: CommandIdentity): Receipt | null {
    const { horizonMs, entries } = this.#decode()
    const entry = entries.find((one) => equalBytes(one.id, id))
    if (entry !== undefined) return receiptFor(entry.content, fingerprint)
    const timeMs = timeOfId(id)
    const refuse = (why: string) => idExpired(why, Math.max(this.#nowMs, horizonMs + 1))
    // Rule 4: the tombstone with its receipt may have been collected.
    if (timeMs <= this.#nowMs - this.#windowMs)
      throw refuse(`is older than ${this.#windowMs / 1000} seconds`)
    // Rule 1.
    if (timeMs <= horizonMs) throw refuse('is older than the receipts that this busy key has kept')
    // Rule 5: its eviction would move the horizon into the future, and so refuse all other commands.
    if (timeMs > this.#nowMs + clockSkewMsMax) throw refuse("is ahead of the cluster's time")
    return null
  }

  add({ id, fingerprint }: CommandIdentity, receipt: Receipt): void {
    this.#decode().entries.push({ id, content: encodeReceipt(fingerprint, receipt) })
    this.#hasChanged = true
  }

  /** Makes `encode` evict the receipts whose window is over, although no receipt was added. Returns whether there are any. */
  evictOld(): boolean {
    const hasOld = this.#decode().entries.some(({ id }) => this.#roomFor(timeOfId(id)) === 0)
    this.#hasChanged ||= hasOld
    return hasOld
  }

  /** Returns the receipts for the next version. The oldest ones are evicted only now, so that no command of the round is refused for that. */
  encode(): StoredReceipts | undefined {
    if (!this.#hasChanged) return this.#stored
    const entries = this.#decode().entries.toSorted((a, b) => compareBytes(a.id, b.id))
    let { horizonMs } = this.#decode()
    let bytes = sumOf(entries, bytesOfReceipt)
    let evicted = 0
    for (const entry of entries) {
      const timeMs = timeOfId(entry.id)
      if (bytes <= receiptsBytesMax && entries.length - evicted <= this.#roomFor(timeMs)) break
      horizonMs = Math.max(horizonMs, timeMs)
      bytes -= bytesOfReceipt(entry)
      evicted++
    }
    const kept = entries.slice(evicted)
    // Rule 3.
    const latestMs = Math.max(horizonMs, ...kept.map(({ id }) => timeOfId(id)))
    return {
      bytes: encodeReceiptList({ horizonMs, entries: kept }),
      keepUntilMs: latestMs + this.#windowMs + collectionMarginMs
    }
  }

  /** The most receipts that the key may have while it keeps one of this time. */
  #roomFor(timeMs: number): number {
    const ageMs = this.#nowMs - timeMs
    if (ageMs >= this.#windowMs) return 0
    return ageMs > this.#windowMs / 4 ? receiptsMax.old : receiptsMax.recent
  }

  #decode() {
    if (this.#stored === undefined) this.#decoded ??= { horizonMs: 0, entries: [] }
    else this.#decoded ??= decodeReceiptList(this.#stored.bytes)
    return this.#decoded
  }
}

function receiptFor(content: Uint8Array, fingerprint: number): Receipt {
  const found = decodeReceipt(content)
  if (found.fingerprint !== fingerprint) {
    throw new AnnealError(
      'idempotency_key_reused',
      'the Idempotency-Key was already used for another request on this key, so this request was not applied: give each request a new one'
    )
  }
  return found.receipt
}
