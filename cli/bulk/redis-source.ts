import { isIP } from 'node:net'
import { createClient, ErrorReply, RESP_TYPES } from '@redis/client'
import { latin1Of } from '../../core/bytes.ts'
import { messageOf } from '../../core/errors.ts'
import { collectionMembersMax, mebi, valueBytesCeiling } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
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

/** The reason for skipping a key whose value exceeds the limits of Anneal. */
export const tooLarge = 'too large'
/** For each type that Anneal can hold, the command that reads a whole key. The key follows the command's name. */
const readCommands = new Map([
  ['string', ['GET']],
  ['hash', ['HGETALL']],
  ['set', ['SMEMBERS']],
  ['zset', ['ZRANGE', '0', '-1', 'WITHSCORES']]
])
/** A key that takes more memory on the server is skipped unread. The factor allows for the server's overhead. */
const memoryBytesMax = 2 * valueBytesCeiling
/** The reply to PTTL for a key that does not exist. For a key that never expires, it is -1. */
const missingKeyTtl = -2
const slotCount = 16_384
const keysPerScan = 500
const bytesAtOnce = 16 * mebi
/** The assumed size of a key, if the server does not permit MEMORY USAGE. */
const unknownBytes = mebi / 4
/** How long the server may send no reply while it owes one. */
const silenceMsMax = 60_000
const commandOptions = { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer }, timeout: silenceMsMax }

/** Reads the keys of a running Redis or Valkey. All methods throw CliExit, whose message never has the password. */
export class RedisSource {
  readonly #client
  readonly #host: string
  readonly #url: URL
  /** Rejects each request that waits for its reply. */
  readonly #waiting = new Set<(error: Error) => void>()
  #silence: NodeJS.Timeout | undefined

  constructor(url: URL) {
    this.#host = url.host
    this.#url = url
    // A hosted Redis chooses its certificate, or the database itself, by the server name.
    const isNamed = url.protocol === 'rediss:' && isIP(url.hostname.replace(/^\[|\]$/g, '')) === 0
    this.#client = createClient({
      url: url.href,
      RESP: 2,
      disableClientInfo: true,
      socket: isNamed
        ? { reconnectStrategy: false, tls: true, servername: url.hostname }
        : { reconnectStrategy: false }
    })
    // This listener only keeps the error from ending the process. The waiting commands are rejected with it.
    this.#client.on('error', () => {})
  }

  async connect(): Promise<void> {
    await this.#unlessSilent(this.#client.connect()).catch((thrown: unknown) => this.#fail(thrown))
  }

  close(): void {
    if (this.#client.isOpen) this.#client.destroy()
  }

  /** Returns the primaries of the server's Redis Cluster, each with its first slot in every range. Null if it is in no cluster. */
  async shards(): Promise<{ readonly url: URL; readonly slot: number }[] | null> {
    const info = await this.#send<Buffer | null>(['INFO', 'cluster'], null)
    if (info !== null && !/^cluster_enabled:1/m.test(String(info))) return null
    type Range = [first: number, last: number, primary: [host: Buffer | null, port: number]]
    const ranges = await this.#send<Range[] | null>(
      ['CLUSTER', 'SLOTS'],
      info === null ? null : undefined
    )
    if (ranges === null) return null
    const covered = sumOf(ranges, ([first, last]) => last - first + 1)
    if (covered < slotCount)
      this.#fail(
        new Error(`only ${covered} of the ${slotCount} slots of its cluster have a primary`)
      )
    return ranges
      .sort(([a], [b]) => a - b)
      .map(([slot, , [announced, port]]) => {
        const url = new URL(this.#url)
        const host = String(announced ?? '')
        // A primary that announces no host has that of the server which was asked.
        if (host !== '' && host !== '?') url.hostname = host.includes(':') ? `[${host}]` : host
        url.port = String(port)
        return { url, slot }
      })
  }

  /** Whether the selected database has the key. A shard has no key of another shard's slot. */
  async has(key: Buffer): Promise<boolean> {
    return (await this.#send<number>(['EXISTS', key], 0)) > 0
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
      const scan = ['SCAN', cursor, 'COUNT', String(keysPerScan)]
      const [next, keys] = await this.#send<[Buffer, Buffer[]]>(scan)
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
    // MEMORY USAGE replies with null for a key that was deleted since the scan.
    return { key, type, bytes: bytes ?? 0 }
  }

  /** Reads the value and the expiry of a key. Returns null if the key no longer exists. */
  async #read({ key, type, bytes }: DescribedKey): Promise<SourceKey | null> {
    if (type === 'none') return null
    const [name, ...args] = readCommands.get(type) ?? []
    if (name === undefined) return { key, skipped: type }
    if (bytes > memoryBytesMax) return { key, skipped: tooLarge }
    const askedMs = Date.now()
    // The four commands go out in one tick, so that no command for another key gets into the transaction.
    const [, , , [leftMs, content]] = await Promise.all([
      this.#send(['MULTI']),
      this.#send(['PTTL', key]),
      this.#send([name, key, ...args]),
      this.#send<[number, Buffer | Buffer[] | Error | null]>(['EXEC'])
    ])
    if (leftMs === missingKeyTtl || content === null) return null
    if (content instanceof Error) {
      // In the Redis protocol, the first word of an error is its code.
      if (!content.message.startsWith('WRONGTYPE')) this.#fail(content)
      // The key has got another type since it was described.
      return this.#read(await this.#describe(key))
    }
    if (askedMs + leftMs > storedExpiryMsMax) return { key, skipped: 'expiry too far away' }
    const value = Array.isArray(content) ? collectionOf(type, content.map(latin1Of)) : content
    if (value instanceof Collection && value.size > collectionMembersMax)
      return { key, skipped: 'too many members' }
    const isHash = type === 'hash' && Array.isArray(content)
    if (isHash && (await this.#hasExpiringFields(key, content))) {
      return { key, skipped: 'hash with expiring fields' }
    }
    const expires = leftMs < 0 ? null : isoTime(askedMs + leftMs)
    return { key, sibling: { ...storedValue(value), meta: new Map(), expires } }
  }

  /** Whether any field of a hash has an expiry, which Anneal cannot store. An older server has no such fields, and refuses HPTTL. */
  async #hasExpiringFields(key: Buffer, content: Buffer[]): Promise<boolean> {
    // The content alternates between a field and its value.
    const fields = content.filter((_, i) => i % 2 === 0)
    const times = await this.#ask<number[]>([
      'HPTTL',
      key,
      'FIELDS',
      String(fields.length),
      ...fields
    ])
      // An unknown command has the code ERR. After any other error, such as NOPERM, the fields may have expiries.
      .catch((thrown: unknown) =>
        thrown instanceof ErrorReply && thrown.message.startsWith('ERR') ? [] : this.#fail(thrown)
      )
    return times.some((leftMs) => leftMs >= 0)
  }

  /** Sends a command. If the server replies with an error and `ifRefused` is given, it returns that instead. */
  #send<T>(words: (string | Buffer)[], ifRefused?: T): Promise<T> {
    return this.#ask<T>(words).catch((thrown: unknown) =>
      thrown instanceof ErrorReply && ifRefused !== undefined ? ifRefused : this.#fail(thrown)
    )
  }

  #ask<T>(words: (string | Buffer)[]): Promise<T> {
    return this.#unlessSilent(this.#client.sendCommand<T>(words, commandOptions))
  }

  /**
   * Rejects if the server falls silent. The library's `timeout` ends once a command is sent, and its `socketTimeout` would also
   * close a connection that is only idle.
   */
  async #unlessSilent<T>(request: Promise<T>): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    request.then(resolve, reject)
    if (this.#waiting.add(reject).size === 1) this.#restartSilence()
    try {
      return await promise
    } finally {
      this.#waiting.delete(reject)
      this.#restartSilence()
    }
  }

  #restartSilence(): void {
    clearTimeout(this.#silence)
    if (this.#waiting.size === 0) return
    this.#silence = setTimeout(() => {
      const error = new Error(`it has sent no reply for ${silenceMsMax / 1000} seconds`)
      for (const reject of this.#waiting) reject(error)
      this.close()
    }, silenceMsMax)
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

/** Returns a string or a collection as Anneal stores it. */
function storedValue(value: Buffer | Collection): { value: Uint8Array; contentType: string } {
  if (value instanceof Collection) return { value: value.encode(), contentType: value.contentType }
  return { value, contentType: 'application/octet-stream' }
}

function collectionOf(type: string, words: string[]): Collection {
  if (type === 'set') {
    const set = new Collection('set')
    set.put(words.map((member) => [member, null]))
    return set
  }
  if (type === 'hash') {
    const hash = new Collection('hash')
    hash.put(inPairs(words))
    return hash
  }
  const sortedSet = new Collection('zset')
  sortedSet.put(inPairs(words).map(([member, score]) => [member, scoreOf(score)]))
  return sortedSet
}

function scoreOf(text: string): number {
  const score = parseAnyDouble(text)
  if (score === null) throw failedExit('the Redis server has sent a score that is not a number')
  return score
}
