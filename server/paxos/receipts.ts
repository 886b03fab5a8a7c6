/**
 * The receipts of a consistent key, which make a command safe to repeat. They are part of the key's version, so Paxos decides
 * them together with its value. The rules are numbered as in docs/internals/consistent.md#receipts.
 *
 *   horizon | receipt*        a receipt: id | length | fingerprint | revision | expiry | result
 */

import { ByteReader, ByteWriter, compareBytes, equalBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { clockSkewMsMax, receiptsBytesMax } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import type { StoredReceipts } from '../../storage/versions/acceptance.ts'
import { type CommandIdentity, commandIdBytes, idExpired, timeOfId } from './command.ts'

/** What a command has returned, and the key's revision and expiry after it. */
export interface Receipt {
  readonly result: Uint8Array
  readonly revision: bigint
  readonly expiresAtMs: number
}

/** A receipt whose content is decoded only if its command is repeated. */
interface Entry {
  readonly id: Uint8Array
  readonly content: Uint8Array
}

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
  #decoded: { readonly horizonMs: number; readonly entries: Entry[] } | null = null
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
    if (entry !== undefined) return decodeReceipt(entry.content, fingerprint)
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

  add({ id, fingerprint }: CommandIdentity, { result, revision, expiresAtMs }: Receipt): void {
    const content = new ByteWriter(32 + result.length)
      .uint32(fingerprint)
      .varint(Number(revision >> 32n))
      .uint32(Number(BigInt.asUintN(32, revision)))
      .varint(expiresAtMs)
      .bytes(result)
      .finish()
    this.#decode().entries.push({ id, content })
    this.#hasChanged = true
  }

  /** Returns the receipts for the next version. The oldest ones are evicted only now, so that no command of the round is refused for that. */
  encode(): StoredReceipts | undefined {
    if (!this.#hasChanged) return this.#stored
    const entries = this.#decode().entries.toSorted((a, b) => compareBytes(a.id, b.id))
    let { horizonMs } = this.#decode()
    let bytes = sumOf(entries, bytesOfEntry)
    let evicted = 0
    for (const entry of entries) {
      const timeMs = timeOfId(entry.id)
      if (bytes <= receiptsBytesMax && entries.length - evicted <= this.#roomFor(timeMs)) break
      horizonMs = Math.max(horizonMs, timeMs)
      bytes -= bytesOfEntry(entry)
      evicted++
    }
    const kept = entries.slice(evicted)
    const writer = new ByteWriter(8 + bytes).varint(horizonMs)
    for (const { id, content } of kept) writer.bytes(id).lengthPrefixed(content)
    // Rule 3.
    const latestMs = Math.max(horizonMs, ...kept.map(({ id }) => timeOfId(id)))
    return { bytes: writer.finish(), keepUntilMs: latestMs + this.#windowMs + collectionMarginMs }
  }

  /** The most receipts that the key may have while it keeps one of this time. */
  #roomFor(timeMs: number): number {
    const ageMs = this.#nowMs - timeMs
    if (ageMs >= this.#windowMs) return 0
    return ageMs > this.#windowMs / 4 ? receiptsMax.old : receiptsMax.recent
  }

  #decode() {
    if (this.#stored === undefined) this.#decoded ??= { horizonMs: 0, entries: [] }
    else this.#decoded ??= decodeEntries(this.#stored.bytes)
    return this.#decoded
  }
}

/** The length of the content takes up to three bytes. */
function bytesOfEntry({ content }: Entry): number {
  return commandIdBytes + 3 + content.length
}

function decodeEntries(bytes: Uint8Array): { horizonMs: number; entries: Entry[] } {
  const reader = new ByteReader(bytes)
  const horizonMs = reader.varint()
  const entries: Entry[] = []
  while (reader.remaining > 0)
    entries.push({ id: reader.bytes(commandIdBytes), content: reader.lengthPrefixed() })
  return { horizonMs, entries }
}

function decodeReceipt(content: Uint8Array, fingerprint: number): Receipt {
  const reader = new ByteReader(content)
  if (reader.uint32() !== fingerprint) {
    throw new AnnealError(
      'idempotency_key_reused',
      'the Idempotency-Key was already used for another request on this key, so this request was not applied: give each request a new one'
    )
  }
  const revision = (BigInt(reader.varint()) << 32n) + BigInt(reader.uint32())
  return { revision, expiresAtMs: reader.varint(), result: reader.bytes(reader.remaining) }
}
