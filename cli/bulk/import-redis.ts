import type { AnnealClient, BatchResult } from '../../client/index.ts'
import { latin1Of } from '../../core/bytes.ts'
import { keyText } from '../../core/key-text.ts'
import { increaseCount } from '../../core/maps.ts'
import { amount } from '../../core/wording.ts'
import {
  bucketOf,
  databaseBuckets,
  databaseCount
} from '../../server/cluster/buckets/database-buckets.ts'
import { storedKeyOf } from '../../server/redis/databases.ts'
import type { Invocation } from '../common/command.ts'
import { CliExit, exitFor, failedExit, usageExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { notify, type Terminal } from '../common/terminal.ts'
import { type KeyLine, KeyWriter } from './key-writer.ts'
import { type ImportLimits, limitsOf } from './limits-of.ts'
import { RedisShards } from './redis-shards.ts'
import { tooLarge } from './redis-source.ts'
import { setTypeIfUnused } from './set-type-if-unused.ts'
import { type CarriedKey, compareKeys, findSurplusKeys } from './verify-redis.ts'

type RedisImport = Invocation<{
  readonly into?: string
  readonly ifAbsent?: boolean
  readonly partial?: boolean
  readonly dryRun?: boolean
  readonly verify?: boolean
}>

/** A comparison names this many keys for each difference, and all in a dry run. Every skipped key is named. */
const namedMax = 10

/** Copies the database that the URL names, or all of them, into the buckets that Redis clients see. */
export async function importRedis(invocation: RedisImport, address: string): Promise<void> {
  const { options, terminal, print } = invocation
  const url = URL.parse(address)
  if (url === null || !/^\/?\d*$/.test(url.pathname)) {
    throw usageExit('the source is not of the form redis://[USER@]HOST[:PORT][/DATABASE]')
  }
  if (url.password !== '') {
    throw usageExit(
      'every user of this machine can read a command line: take the password out of the URL, and set REDISCLI_AUTH'
    )
  }
  url.password = encodeURIComponent(terminal.env['REDISCLI_AUTH'] ?? '')
  const source = new RedisShards(url)
  const report = new RedisImportReport(terminal, options)
  try {
    await source.connect()
    if (source.count > 1) notify(terminal, `reading the ${source.count} shards of a Redis Cluster`)
    const databases =
      url.pathname.length > 1 ? [Number(url.pathname.slice(1))] : await source.databases()
    if (options.into !== undefined && databases.length > 1) {
      throw usageExit(
        `--into takes one database, and the server has ${databases.join(', ')}: end the URL with one, such as /0`
      )
    }
    const limits = await limitsOf(invocation.client)
    const copies = databases.map(
      (database) => new DatabaseCopy(invocation, { source, database, limits, report })
    )
    for (const copy of copies) await (options.dryRun ? copy.rehearse() : copy.write())
    if (options.verify) {
      for (const copy of copies) await copy.verify()
      const isWholeServer = url.pathname.length <= 1 && options.into === undefined
      if (isWholeServer) await verifyEmptyDatabases(invocation.client, databases, report)
    }
  } catch (thrown) {
    if (report.counts.keys === 0) throw thrown
    const { exitCode, message } = exitFor(thrown)
    throw new CliExit(
      exitCode,
      `${message}\nthe import stopped and has ${report.summary}; it is safe to run it again`
    )
  } finally {
    source.close()
  }
  const { counts, skipped, differing } = report
  await print(
    { ...counts, skipped: Object.fromEntries(skipped), differing: Object.fromEntries(differing) },
    () => `${report.summary}\n`
  )
  if (differing.size > 0)
    throw failedExit('the two sides differ: stop the writers of Redis, and import again')
  if (counts.keys === 0 && !options.partial)
    throw failedExit('the source has no keys: check its URL, or accept that with --partial')
  if (skipped.size > 0 && !options.partial)
    throw failedExit(
      'some keys cannot be imported as they are: move them in another way, or accept that with --partial'
    )
}

/** Reports the keys that Anneal has in the databases other than `filled`, which are empty at the source. */
async function verifyEmptyDatabases(
  client: AnnealClient,
  filled: readonly number[],
  report: RedisImportReport
): Promise<void> {
  const empty = new Set(databaseBuckets).difference(new Set(filled.map(bucketOf)))
  const source = { has: async () => false }
  for (const { bucket } of await client.buckets()) {
    if (!empty.has(bucket)) continue
    const onDifference = (key: string, what: string) =>
      report.note('differing', { bucket, key }, what)
    await findSurplusKeys(source, { client, bucket, onDifference })
  }
}

interface CopyParts {
  readonly source: RedisShards
  readonly database: number
  readonly limits: ImportLimits
  readonly report: RedisImportReport
}

/** The way of one database into its bucket. */
class DatabaseCopy {
  readonly #invocation: RedisImport
  readonly #parts: CopyParts
  readonly #bucket: string

  constructor(invocation: RedisImport, parts: CopyParts) {
    this.#invocation = invocation
    this.#parts = parts
    this.#bucket = invocation.options.into ?? bucketOf(parts.database)
  }

  async rehearse(): Promise<void> {
    const { report } = this.#parts
    for await (const _ of this.#carriedKeys(report)) report.counts.carried++
  }

  async write(): Promise<void> {
    const { client, options, terminal } = this.#invocation
    const { database, report } = this.#parts
    const bucket = this.#bucket
    const type = await setTypeIfUnused(this.#invocation, bucket, 'consistent')
    if (options.into === undefined && database >= databaseCount) {
      notify(
        terminal,
        `Redis clients can select only the databases 0 to ${databaseCount - 1}, so only HTTP serves ${bucket}`
      )
    }
    const writer = new KeyWriter(client, { ifAbsent: options.ifAbsent, report })
    for await (const { key, sibling } of this.#carriedKeys(report)) {
      await writer.add({ number: ++report.counts.carried, bucket, type, key, siblings: [sibling] })
    }
    await writer.finish()
  }

  /** Reads the source again, so it also finds what has changed there since the copy. */
  async verify(): Promise<void> {
    const { source, report } = this.#parts
    const bucket = this.#bucket
    const onDifference = (key: string, what: string) =>
      report.note('differing', { bucket, key }, what)
    const comparison = { client: this.#invocation.client, bucket, onDifference }
    report.counts.compared += await compareKeys(this.#carriedKeys(null), comparison)
    await findSurplusKeys(source, comparison)
  }

  /** Yields the keys that Anneal can hold, and reports the others. */
  async *#carriedKeys(report: RedisImportReport | null): AsyncGenerator<CarriedKey> {
    const { source, database, limits } = this.#parts
    for await (const found of source.keysOf(database)) {
      const stored = storedKeyOf(latin1Of(found.key))
      const place = { bucket: this.#bucket, key: keyText(stored) }
      if (report !== null) report.counts.keys++
      if ('skipped' in found) report?.note('skipped', place, found.skipped)
      else if (stored.length > limits.keyBytes || found.sibling.value.length > limits.valueBytes)
        report?.note('skipped', place, tooLarge)
      else yield { key: place.key, sibling: found.sibling }
    }
  }
}

class RedisImportReport {
  readonly counts = { keys: 0, carried: 0, written: 0, kept: 0, expired: 0, compared: 0 }
  /** Each of these has the number of keys for each reason. */
  readonly skipped = new Map<string, number>()
  readonly differing = new Map<string, number>()
  readonly #terminal: Terminal
  readonly #options: RedisImport['options']

  constructor(terminal: Terminal, options: RedisImport['options']) {
    this.#terminal = terminal
    this.#options = options
  }

  noteResult(line: KeyLine, result: BatchResult): void {
    const { outcome, status, detail } = result
    if (outcome !== undefined) this.counts[outcome]++
    else if (status === 413 || 'maxKeyBytes' in result) this.note('skipped', line, tooLarge)
    else throw failedExit(printable(`cannot write ${line.bucket}/${line.key}: ${detail}`))
  }

  note(
    fate: 'skipped' | 'differing',
    { bucket, key }: Pick<KeyLine, 'bucket' | 'key'>,
    reason: string
  ): void {
    if (increaseCount(this[fate], reason) <= namedMax || fate === 'skipped' || this.#options.dryRun)
      notify(this.#terminal, `${fate} ${bucket}/${key.slice(0, 200)}: ${reason}`)
  }

  get summary(): string {
    const { carried, written, kept, expired, compared } = this.counts
    const { dryRun, verify } = this.#options
    const listed = (verb: string, reasons: ReadonlyMap<string, number>) =>
      [...reasons].map(([reason, keys]) => `${verb} ${keys} (${printable(reason)})`)
    const parts = [
      dryRun ? `would import ${amount(carried, 'key')}` : `imported ${amount(written, 'key')}`,
      kept > 0 && `skipped ${kept} that had a value`,
      expired > 0 && `skipped ${expired} that expired meanwhile`,
      ...listed(dryRun ? 'skip' : 'skipped', this.skipped),
      verify && `compared ${compared}`,
      ...listed('found differences in', this.differing)
    ]
    return parts.filter(Boolean).join(', ')
  }
}
