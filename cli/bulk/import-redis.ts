import type { BatchResult } from '../../client/index.ts'
import { latin1Of } from '../../core/bytes.ts'
import { keyText } from '../../core/key-text.ts'
import { increaseCount } from '../../core/maps.ts'
import { bucketOf, databaseCount, storedKeyOf } from '../../server/redis/databases.ts'
import type { Invocation } from '../common/command.ts'
import { CliExit, exitFor, failedExit, usageExit } from '../common/exit.ts'
import { printable, showCount } from '../common/format.ts'
import { notify, type Terminal } from '../common/terminal.ts'
import { type KeyLine, KeyWriter } from './key-writer.ts'
import { RedisSource, tooLarge } from './redis-source.ts'
import { setTypeIfUnused } from './set-type-if-unused.ts'

type RedisImport = Invocation<{ readonly into?: string; readonly ifAbsent?: boolean }>

/** The import names this many skipped keys for each reason. */
const namedMax = 10

/** Copies the database that the URL names, or all of them, into the buckets that Redis clients see. */
export async function importRedis(invocation: RedisImport, address: string): Promise<void> {
  const { options, terminal, print } = invocation
  const url = URL.parse(address)
  if (url === null || !/^\/?\d*$/.test(url.pathname)) {
    throw usageExit('the source is not of the form redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE]')
  }
  url.password ||= encodeURIComponent(terminal.env['REDISCLI_AUTH'] ?? '')
  const source = new RedisSource(url)
  const report = new RedisImportReport(terminal)
  try {
    await source.connect()
    const databases =
      url.pathname.length > 1 ? [Number(url.pathname.slice(1))] : await source.databases()
    if (options.into !== undefined && databases.length > 1) {
      throw usageExit(
        `--into takes one database, and the server has ${databases.join(', ')}: end the URL with one, such as /0`
      )
    }
    for (const database of databases) await copyDatabase(invocation, source, database, report)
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
  await print(
    { ...report.counts, skipped: Object.fromEntries(report.skipped) },
    () => `${report.summary}\n`
  )
}

async function copyDatabase(
  invocation: RedisImport,
  source: RedisSource,
  database: number,
  report: RedisImportReport
): Promise<void> {
  const { client, options, terminal } = invocation
  const { into, ifAbsent } = options
  const bucket = into ?? bucketOf(database)
  const type = await setTypeIfUnused(invocation, bucket, 'consistent')
  if (into === undefined && database >= databaseCount) {
    notify(
      terminal,
      `Redis clients can select only the databases 0 to ${databaseCount - 1}, so only HTTP serves ${bucket}`
    )
  }
  const writer = new KeyWriter(client, { ifAbsent, report })
  for await (const found of source.keysOf(database)) {
    const place = {
      number: ++report.counts.keys,
      bucket,
      type,
      key: keyText(storedKeyOf(latin1Of(found.key)))
    }
    if ('skipped' in found) report.noteSkipped(place, found.skipped)
    else await writer.add({ ...place, siblings: [found.sibling] })
  }
  await writer.finish()
}

class RedisImportReport {
  readonly counts = { keys: 0, written: 0, kept: 0, expired: 0 }
  /** The number of skipped keys for each reason. */
  readonly skipped = new Map<string, number>()
  readonly #terminal: Terminal

  constructor(terminal: Terminal) {
    this.#terminal = terminal
  }

  noteResult(line: KeyLine, result: BatchResult): void {
    const { outcome, status, detail } = result
    if (outcome !== undefined) this.counts[outcome]++
    else if (status === 413 || 'maxKeyBytes' in result) this.noteSkipped(line, tooLarge, detail)
    else throw failedExit(printable(`cannot write ${line.bucket}/${line.key}: ${detail}`))
  }

  noteSkipped(
    { bucket, key }: Pick<KeyLine, 'bucket' | 'key'>,
    reason: string,
    detail = reason
  ): void {
    if (increaseCount(this.skipped, reason) <= namedMax)
      notify(this.#terminal, `skipped ${bucket}/${key.slice(0, 200)}: ${detail}`)
  }

  get summary(): string {
    const { written, kept, expired } = this.counts
    const parts = [
      `imported ${showCount(written, 'key')}`,
      kept > 0 && `skipped ${kept} that had a value`,
      expired > 0 && `skipped ${expired} that expired meanwhile`,
      ...[...this.skipped].map(([reason, keys]) => `skipped ${keys} (${printable(reason)})`)
    ]
    return parts.filter(Boolean).join(', ')
  }
}
