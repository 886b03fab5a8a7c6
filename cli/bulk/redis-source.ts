import { createClient, ErrorReply, RESP_TYPES } from '@redis/client'
import { latin1Of } from '../../core/bytes.ts'
import { messageOf } from '../../core/errors.ts'
import { valueBytesCeiling } from '../../core/limits.ts'
import { isoTime } from '../../core/wording.ts'
import { Collection } from '../../server/redis/commands/collection.ts'
import { parseAnyDouble } from '../../server/redis/commands/floats.ts'
import { inPairs } from '../../server/redis/commands/key-command.ts'
import { storedExpiryMsMax } from '../../server/redis/commands/open-key.ts'
import { failedExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import type { LineSibling } from './line-format.ts'

/** A key with its value, or with the reason why it is skipped. The reason is usually its type. */
export type SourceKey = { readonly key: Buffer } & (
  | { readonly sibling: LineSibling }
  | { readonly skipped: string }
)

interface DescribedKey {
  readonly key: Buffer
  readonly type: string
  /** The memory that the key takes on the server. */
  readonly bytes: number
}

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
const commandOptions = { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer }, timeout: 60_000 }

/** Reads the keys of a running Redis or Valkey. All methods throw CliExit, whose message never has the password. */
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
      const described = await Promise.all(keys.map((key) => this.#describe(key)))
      for (const group of groupsBySize(described)) {
        const found = await Promise.all(group.map((key) => this.#read(key)))
        yield* found.filter((key) => key !== null)
      }
    } while (cursor !== '0')
  }

  async #describe(key: Buffer): Promise<DescribedKey> {
    const [type, bytes] = await Promise.all([
      this.#send<string>(['TYPE', key]),
      this.#send<number | null>(['MEMORY', 'USAGE', key], unknownBytes)
    ])
    return { key, type, bytes: bytes ?? 0 }
  }

  /** Returns null if the key no longer exists. */
  async #read({ key, type, bytes }: DescribedKey): Promise<SourceKey | null> {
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
    const expires = leftMs < 0 ? null : isoTime(Math.min(askedMs + leftMs, storedExpiryMsMax))
    return { key, sibling: { ...storedValue(type, content), meta: new Map(), expires } }
  }

  /** Whether fields of a hash expire, which their copies would not. An older server lacks the command and such fields. */
  async #hasExpiringFields(key: Buffer, content: Buffer[]): Promise<boolean> {
    const fields = content.filter((_, i) => i % 2 === 0)
    const times = await this.#send<number[]>(
      ['HPTTL', key, 'FIELDS', String(fields.length), ...fields],
      []
    )
    return times.some((leftMs) => leftMs >= 0)
  }

  /** Sends a command. If the server replies with an error and `ifRefused` is given, it returns that instead. */
  #send<T>(words: (string | Buffer)[], ifRefused?: T): Promise<T> {
    return this.#client
      .sendCommand<T>(words, commandOptions)
      .catch((thrown: unknown) =>
        thrown instanceof ErrorReply && ifRefused !== undefined ? ifRefused : this.#fail(thrown)
      )
  }

  #fail(thrown: unknown): never {
    throw failedExit(
      printable(`cannot read from the Redis server at ${this.#host}: ${messageOf(thrown)}`)
    )
  }
}

/** Splits keys into groups of at most `bytesAtOnce`, which bounds the memory. A larger key is a group of its own. */
function* groupsBySize(keys: readonly DescribedKey[]): Generator<DescribedKey[]> {
  let group: DescribedKey[] = []
  let bytes = 0
  for (const key of keys) {
    if (group.length > 0 && bytes + key.bytes > bytesAtOnce) {
      yield group
      group = []
      bytes = 0
    }
    group.push(key)
    bytes += key.bytes
  }
  yield group
}

function storedValue(type: string, content: Buffer | Buffer[]) {
  if (!Array.isArray(content)) return { value: content, contentType: 'application/octet-stream' }
  const words = content.map(latin1Of)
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
