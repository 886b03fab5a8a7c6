import { timeMsMax } from '../../../storage/versions/timestamp.ts'
import type { Value } from '../../requests/consistent/command.ts'
import { byteString, ReplyError } from '../reply.ts'
import { parseInt64 } from './numbers.ts'

/** Redis allows any expiry of 63 bits. A row holds `timeMsMax` for a later one, and this metadata entry holds the exact time. */
const lateExpiryName = 'redis-expires-at'

/** A key while a list of commands runs on it. The stored value is decoded and encoded at most once. */
export class OpenKey {
  readonly nowMs: bigint
  readonly valueBytesMax: number
  #stored: Value | null
  #content: string | null | undefined
  #expiresAtMs: bigint | null
  #isChanged = false

  constructor(stored: Value | null, nowMs: number, valueBytesMax: number) {
    this.#stored = stored
    this.#expiresAtMs = stored && expiryOf(stored)
    this.nowMs = BigInt(nowMs)
    this.valueBytesMax = valueBytesMax
  }

  get exists(): boolean {
    return this.string() !== null
  }

  get type(): string {
    return this.exists ? 'string' : 'none'
  }

  get expiresAtMs(): bigint | null {
    return this.#expiresAtMs
  }

  string(): string | null {
    this.#content ??= this.#stored && byteString(this.#stored.bytes)
    return this.#content
  }

  /** Changes the string, and keeps the expiry, the content type and the metadata. */
  update(text: string): void {
    this.checkSize(text.length)
    this.#content = text
    this.#isChanged = true
  }

  /** Replaces a value of any type. */
  replace(text: string, expiresAtMs: bigint | null): void {
    this.update(text)
    this.#stored = null
    this.expireAt(expiresAtMs)
  }

  /** Null means never. A time that has come deletes the key. */
  expireAt(atMs: bigint | null): void {
    this.#expiresAtMs = atMs
    this.#isChanged = true
    if (atMs !== null && atMs <= this.nowMs) this.delete()
  }

  /** Returns whether the key existed. */
  delete(): boolean {
    if (!this.exists) return false
    this.#stored = null
    this.#content = null
    this.#expiresAtMs = null
    this.#isChanged = true
    return true
  }

  checkSize(bytes: number | bigint): void {
    if (bytes <= this.valueBytesMax) return
    throw new ReplyError(
      `ERR the value would have ${bytes} bytes, and limits.maxValueBytes is ${this.valueBytesMax}: spread it over several keys, or raise the limit`
    )
  }

  /** Returns the value to store, null for a delete, or undefined if nothing has changed. */
  close(): Value | null | undefined {
    if (!this.#isChanged) return undefined
    const text = this.string()
    if (text === null) return null
    const atMs = this.#expiresAtMs ?? 0n
    const meta = this.#stored?.meta.filter(([name]) => name !== lateExpiryName) ?? []
    if (atMs > timeMsMax) meta.push([lateExpiryName, String(atMs)])
    return {
      bytes: Buffer.from(text, 'latin1'),
      contentType: this.#stored?.contentType ?? 'application/octet-stream',
      meta,
      expiresAtMs: Math.min(Number(atMs), timeMsMax)
    }
  }
}

function expiryOf({ expiresAtMs, meta }: Value): bigint | null {
  if (expiresAtMs === 0) return null
  if (expiresAtMs < timeMsMax) return BigInt(expiresAtMs)
  const exactMs = parseInt64(meta.find(([name]) => name === lateExpiryName)?.[1] ?? '') ?? 0n
  return exactMs > timeMsMax ? exactMs : BigInt(timeMsMax)
}
