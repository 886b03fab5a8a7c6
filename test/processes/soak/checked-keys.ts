import { randomBytes } from 'node:crypto'
import { persist, type SoakJournal } from './journal.ts'
import type { SoakStore } from './stores.ts'

const registers = 100
const counters = 10
const ttlSeconds = 30
/** A new key is deleted when this many newer ones exist. */
const newKeysKept = 30
const readSecondsMax = 300

/** What a key may hold. A write with an unknown outcome may take effect at any later time. */
interface Expected {
  acknowledged: string | null
  readonly unknown: Set<string | null>
  /** The acknowledged and the attempted increments of a counter. */
  count?: { min: number; max: number }
}

/**
 * Works on the keys of one store, and checks every read against the acknowledged writes. A bounded set of keys is
 * overwritten or incremented, and ever new keys expire or are deleted. Each key has one operation at a time.
 *
 * A key with a wrong read is left alone until `verify`, because another write would hide a loss.
 */
export class CheckedKeys {
  readonly #store: SoakStore
  readonly #journal: Pick<SoakJournal, 'event'>
  readonly #expected = new Map<string, Expected>()
  /** Keys with an operation in progress or a wrong read. */
  readonly #held = new Set<string>()
  /** When each expiring key must be gone. Never, if its put has an unknown outcome. */
  readonly #goneAtMs = new Map<string, number>()
  readonly #toDelete: string[] = []
  #steps = 0
  acknowledgedWrites = 0

  constructor(store: SoakStore, journal: Pick<SoakJournal, 'event'>) {
    this.#store = store
    this.#journal = journal
  }

  /** Runs the next operation of the mix. Rejects if a request fails. */
  async step(): Promise<void> {
    const round = Math.floor(this.#steps / 5)
    const kind = this.#steps++ % 5
    const { increment } = this.#store
    if (kind === 0) return this.#expire(`new-expiring-${round}`)
    if (kind === 1) return this.#create(`new-deleted-${round}`)
    if (kind === 2) return this.#deleteOldest()
    if (kind === 3 && increment) return this.#increment(`counter-${round % counters}`, increment)
    const key = `register-${kind}-${round % registers}`
    await this.#afterRead(key, (expected, context) => this.#put(key, expected, context))
  }

  /** Reports the new keys that have a value although they were deleted or have expired. Rejects if a request fails. */
  async findReturned(): Promise<void> {
    for (const [key, atMs] of this.#goneAtMs) if (atMs < Date.now()) this.#goneAtMs.delete(key)
    for (const key of await this.#store.list('new-')) {
      if (this.#expected.has(key) || this.#goneAtMs.has(key) || this.#held.has(key)) continue
      if ((await this.#store.get(key, true)).values.length === 0) continue
      this.#held.add(key)
      this.#journal.event('problem', `${this.#store.bucket}/${key} has returned`)
    }
  }

  /** Reads every key from all replicas, and returns their number. No step may be in progress. */
  async verify(): Promise<number> {
    for (const [key, expected] of this.#expected) {
      const { values } = await persist(readSecondsMax, () => this.#store.get(key, true))
      if (!allows(expected, values)) this.#report('problem', key, expected, values)
    }
    await persist(readSecondsMax, () => this.findReturned())
    return this.#expected.size
  }

  async #expire(key: string): Promise<void> {
    this.#goneAtMs.set(key, Number.POSITIVE_INFINITY)
    await this.#store.put(key, newValue(), { ttl: ttlSeconds })
    this.acknowledgedWrites++
    this.#goneAtMs.set(key, Date.now() + (ttlSeconds + 5) * 1000)
  }

  async #create(key: string): Promise<void> {
    try {
      await this.#put(key, this.#expectedOf(key), null)
    } finally {
      this.#toDelete.push(key)
    }
  }

  async #deleteOldest(): Promise<void> {
    // Deleting more than one key works off the deletes that have failed.
    for (let i = 0; i < 2 && this.#toDelete.length > newKeysKept; i++) {
      const key = this.#toDelete.shift() ?? ''
      try {
        await this.#afterRead(key, async (expected, context) => {
          expected.unknown.add(null)
          await this.#store.delete(key, context)
          this.acknowledgedWrites++
          expected.acknowledged = null
          if (expected.unknown.size === 1) this.#expected.delete(key)
        })
      } catch (error) {
        this.#toDelete.push(key)
        throw error
      }
    }
  }

  #increment(key: string, increment: (key: string) => Promise<unknown>): Promise<void> {
    return this.#afterRead(key, async (expected) => {
      expected.count ??= { min: 0, max: 0 }
      expected.count.max++
      await increment(key)
      this.acknowledgedWrites++
      expected.count.min++
    })
  }

  async #put(key: string, expected: Expected, context: string | null): Promise<void> {
    const value = newValue()
    expected.unknown.add(value)
    await this.#store.put(key, value, { context })
    this.acknowledgedWrites++
    expected.unknown.delete(value)
    expected.acknowledged = value
  }

  async #afterRead(
    key: string,
    write: (expected: Expected, context: string | null) => Promise<void>
  ): Promise<void> {
    if (this.#held.has(key)) return
    this.#held.add(key)
    let isRight = true
    try {
      const expected = this.#expectedOf(key)
      const { values, context } = await this.#store.get(key)
      isRight = allows(expected, values)
      if (isRight) await write(expected, context)
      else this.#report(this.#store.isConsistent ? 'problem' : 'note', key, expected, values)
    } finally {
      if (isRight) this.#held.delete(key)
    }
  }

  #expectedOf(key: string): Expected {
    const expected = this.#expected.get(key) ?? { acknowledged: null, unknown: new Set() }
    this.#expected.set(key, expected)
    return expected
  }

  #report(kind: 'problem' | 'note', key: string, expected: Expected, values: string[]): void {
    const show = (all: (string | null)[]) => all.map((value) => value?.slice(0, 13) ?? 'nothing')
    const { count, acknowledged, unknown } = expected
    const wanted = count
      ? `${count.min} to ${count.max}`
      : show([acknowledged, ...unknown]).join(' or ')
    this.#journal.event(kind, `${this.#store.bucket}/${key} reads [${show(values)}], not ${wanted}`)
  }
}

function allows({ acknowledged, unknown, count }: Expected, values: readonly string[]): boolean {
  const number = Number(values[0] ?? 0)
  if (count) return number >= count.min && number <= count.max
  const found = values.length === 0 ? [null] : values
  return found.every((value) => value === acknowledged || unknown.has(value))
}

/** About 500 bytes. A value begins with its time, by which the logs can be searched. */
function newValue(): string {
  return `${Date.now()}-${randomBytes(360).toString('base64url')}`
}
