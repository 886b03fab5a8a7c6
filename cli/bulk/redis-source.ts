/** Reads the keys of a running Redis or Valkey. */
import { createClient, ErrorReply, RESP_TYPES } from '@redis/client'
import { messageOf } from '../../core/errors.ts'
import { valueBytesCeiling } from '../../core/limits.ts'
import { Collection } from '../../server/redis/commands/collection.ts'
import { parseAnyDouble } from '../../server/redis/commands/floats.ts'
import { inPairs } from '../../server/redis/commands/key-command.ts'
import { storedExpiryMsMax } from '../../server/redis/commands/open-key.ts'
import { byteString } from '../../server/redis/reply.ts'
import { CliExit, exitCodes } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import type { LineSibling } from './line-format.ts'

/** A key with its value, or with the reason why it is skipped. The reason is usually its type. */
export type SourceKey = { readonly key: Buffer } & (
  | { readonly sibling: LineSibling }
  | { readonly skipped: string }
)

export const tooLarge = 'too large'
const readCommands = new Map([
  ['string', ['GET']],
  ['hash', ['HGETALL']],
  ['set', ['SMEMBERS']],
  ['zset', ['ZRANGE', '0', '-1', 'WITHSCORES']]
])
const bytesAtOnce = 16 * 2 ** 20
/** The assumed size of a key, if the server does not permit MEMORY USAGE. */
const unknownBytes = 2 ** 18
const asBuffers = { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer } }

/** Errors of all methods: CliExit, which never shows the password. */
export class RedisSource {
  readonly #client
  readonly #host: string

  constructor(url: URL) {
    this.#host = url.host
    this.#client = createClient({
      url: url.href,
      RESP: 2,
      disableClientInfo: true,
      socket: { reconnectStrategy: false }
    })
    // The waiting commands get the same error.
    this.#client.on('error', () => {})
  }

  async connect(): Promise<void> {
    await this.#client.connect().catch((thrown: unknown) => this.#fail(thrown))
  }

  close(): void {
    if (this.#client.isOpen) this.#client.destroy()
  }

  /** Returns the numbers of the databases that have keys. */
  async databases(): Promise<number[]> {
    const info = String(await this.#send(['INFO', 'keyspace']))
    return [...info.matchAll(/^db(\d+):/gm)].map(([, number]) => Number(number))
  }

  /** Yields each key that exists during the whole scan, at least once. */
  async *keysOf(database: number): AsyncGenerator<SourceKey> {
    await this.#send(['SELECT', String(database)])
    let cursor = '0'
    do {
      const [next, keys] = await this.#send<[Buffer, Buffer[]]>(['SCAN', cursor, 'COUNT', '500'])
      cursor = String(next)
      const waiting = await Promise.all(keys.map((key) => this.#describe(key)))
      while (waiting.length > 0) {
        let total = 0
        const fitting = waiting.filter(({ bytes }, i) => {
          total += bytes
          return i === 0 || total <= bytesAtOnce
        })
        waiting.splice(0, fitting.length)
        for (const found of await Promise.all(fitting.map((one) => this.#read(one))))
          if (found !== null) yield found
      }
    } while (cursor !== '0')
  }

  async #describe(key: Buffer) {
    const [type, bytes] = await Promise.all([
      this.#send<string>(['TYPE', key]),
      this.#send<number | null>(['MEMORY', 'USAGE', key], unknownBytes)
    ])
    return { key, type, bytes: bytes ?? 0 }
  }

  /** Returns null if the key has gone. */
  async #read({
    key,
    type,
    bytes
  }: {
    key: Buffer
    type: string
    bytes: number
  }): Promise<SourceKey | null> {
    if (type === 'none') return null
    const [name, ...args] = readCommands.get(type) ?? []
    if (name === undefined) return { key, skipped: type }
    if (bytes > 2 * valueBytesCeiling) return { key, skipped: tooLarge }
    const askedMs = Date.now()
    const [, [leftMs, content]] = await Promise.all([
      Promise.all(
        [['MULTI'], ['PTTL', key], [name, key, ...args]].map((words) => this.#send(words))
      ),
      this.#send<[number, Buffer | Buffer[] | Error | null]>(['EXEC'])
    ])
    if (leftMs === -2 || content === null) return null
    if (content instanceof Error) {
      return content.message.startsWith('WRONGTYPE')
        ? this.#read(await this.#describe(key))
        : this.#fail(content)
    }
    if (
      type === 'hash' &&
      Array.isArray(content) &&
      (await this.#hasExpiringFields(key, content))
    ) {
      return { key, skipped: 'hash with expiring fields' }
    }
    const expires =
      leftMs < 0 ? null : new Date(Math.min(askedMs + leftMs, storedExpiryMsMax)).toISOString()
    return { key, sibling: { ...storedValue(type, content), meta: new Map(), expires } }
  }

  /** A copy would keep such fields for ever. An older server does not know the command, and has none. */
  async #hasExpiringFields(key: Buffer, content: Buffer[]): Promise<boolean> {
    const fields = content.filter((_, i) => i % 2 === 0)
    const times = await this.#send<number[]>(
      ['HPTTL', key, 'FIELDS', String(fields.length), ...fields],
      []
    )
    return times.some((leftMs) => leftMs >= 0)
  }

  /** `ifRefused` takes the place of an error reply. */
  #send<T>(words: (string | Buffer)[], ifRefused?: T): Promise<T> {
    return this.#client
      .sendCommand<T>(words, { ...asBuffers, timeout: 60_000 })
      .catch((thrown: unknown) =>
        thrown instanceof ErrorReply && ifRefused !== undefined ? ifRefused : this.#fail(thrown)
      )
  }

  #fail(thrown: unknown): never {
    throw new CliExit(
      exitCodes.failed,
      printable(`cannot read from the Redis server at ${this.#host}: ${messageOf(thrown)}`)
    )
  }
}

function storedValue(type: string, content: Buffer | Buffer[]) {
  if (!Array.isArray(content)) return { value: content, contentType: 'application/octet-stream' }
  const words = content.map(byteString)
  const collection = new Collection(type === 'hash' || type === 'set' ? type : 'zset')
  if (type === 'set') collection.put(words.map((member) => [member, null]))
  else
    collection.put(
      inPairs(words).map(([member, text]) => [
        member,
        type === 'hash' ? text : parseAnyDouble(text)
      ])
    )
  return { value: collection.encode(), contentType: collection.contentType }
}
