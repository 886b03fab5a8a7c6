import { createReadStream } from 'node:fs'
import type { AnnealClient, BatchResult, Marked, Quorum } from '../../client/index.ts'
import { messageOf } from '../../core/errors.ts'
import { jsonBodyBytesMax, mebi } from '../../core/limits.ts'
import { amount, isoTime } from '../../core/wording.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { CliExit, exitFor, failedExit, usageExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { quorumOption, reviveOption } from '../common/options.ts'
import { clearLine, notify, type Terminal } from '../common/terminal.ts'
import { noteMinority } from '../data/note-minority.ts'
import { type KeyLine, KeyWriter } from './key-writer.ts'
import { type ImportLimits, limitsOf } from './limits-of.ts'
import { BadLine, type LineSibling, type ParsedLine, parseLine } from './line-format.ts'
import { firstCall, withRetries } from './retry.ts'
import { setTypeIfUnused } from './set-type-if-unused.ts'
import { type LineLimits, splitLines } from './split-lines.ts'

type ImportCommand = Invocation<{
  readonly into?: string
  readonly ifAbsent?: boolean
  readonly partial?: boolean
  readonly dryRun?: boolean
  readonly verify?: boolean
  /** The time to live for expired values, in seconds; 0 for never. */
  readonly revive?: number
  readonly w?: Quorum
}>

/** The result of an import, as `--json` prints it. */
interface ImportJson extends Marked {
  readonly lines: number
  readonly written: number
  readonly kept: number
  readonly expired: number
  readonly revived: number
  readonly siblingsDropped: number
  readonly bad: number
  readonly badLines: readonly { readonly line: number; readonly detail: string }[]
  readonly cutShort: boolean
}

/** The longest line. It has room for the largest key, with 64 MiB of siblings, in base64. */
const lineMebibytesMax = 96
const whyDropped = {
  'long line': `it is longer than ${lineMebibytesMax} MiB`,
  'long string':
    'it has a value that is too large for the cluster: split the value, or raise limits.maxValueBytes'
}
/** The JSON document lists at most this many bad lines. Stderr names all of them. */
const badLinesKeptMax = 100
const linesPerProgress = 2000
/** The first two bytes of a gzip file. */
const gzipMagic = [0x1f, 0x8b]
const rdbMagic = /^(REDIS\d{4}|VALKEY\d{3})/
const rdbAdvice =
  'it is an RDB file, which only Redis or Valkey can read: copy it to dump.rdb in an empty directory, start `valkey-server` there, and then run `anneal import redis://127.0.0.1:6379`'

export function registerImport(program: CliCommand): void {
  addCommand(program, 'import', {
    summary: 'write keys from NDJSON, or from a Redis server',
    details:
      'Each line replaces the values of its key, so an import may be run again. The shortest line is {"bucket":"b","key":"k","text":"milk"}. For other bytes, use "base64" in place of "text".\n\n' +
      'The command skips bad lines and names them. The exit code is 1 if there are any, or if an export was cut short.\n\n' +
      'From a Redis server, or from all shards of a Redis Cluster, it copies database n into the bucket redis-n. The exit code is 1 if it has skipped a key.',
    examples: [
      'import users.ndjson',
      'import --into people --if-absent < users.ndjson',
      'import redis://127.0.0.1:6379 --dry-run',
      'import redis://127.0.0.1:6379 --verify'
    ]
  })
    .argument(
      '[file]',
      'the file, or a redis:// or rediss:// URL; read from stdin if it is - or omitted'
    )
    .option('--into <bucket>', 'write to this bucket instead; the lines must be of one bucket')
    .option('--if-absent', 'skip the keys that have a value')
    .addOption(reviveOption())
    .option(
      '--partial',
      'accept an empty input, an export without its last line, or Redis keys that are skipped'
    )
    .option('--dry-run', 'from Redis: write nothing, and list the keys that cannot be imported')
    .option(
      '--verify',
      'from Redis: afterwards compare the types, values and expiries of both sides'
    )
    .addOption(quorumOption('w'))
    .clusterAction(importKeys)
}

/** Counts the outcomes of the lines. */
class ImportReport {
  readonly counts = {
    lines: 0,
    written: 0,
    kept: 0,
    expired: 0,
    revived: 0,
    siblingsDropped: 0,
    bad: 0
  }
  readonly badLines: { line: number; detail: string }[] = []
  mark: Marked = {}
  /** The buckets whose export has begun, and those whose last line has arrived. Undefined stands for lines without a bucket. */
  readonly #begunExports = new Set<string | undefined>()
  readonly #endedExports = new Set<string | undefined>()
  #isEmpty = true
  readonly #terminal: Terminal

  constructor(terminal: Terminal) {
    this.#terminal = terminal
  }

  noteLine({ bucket, more }: ParsedLine): void {
    this.#isEmpty = false
    if (more === true) this.#begunExports.add(bucket)
    if (more === false) this.#endedExports.add(bucket)
  }

  noteResult({ number, siblings }: KeyLine, result: BatchResult): void {
    const { outcome, written = 0, detail = '' } = result
    if (!this.mark.minority) this.mark = noteMinority(this.#terminal, 'write', result)
    if (outcome === undefined) this.noteBadLine(number, detail)
    else this.counts[outcome]++
    if (outcome === 'written') this.counts.siblingsDropped += siblings.length - written
  }

  noteBadLine(line: number, detail: string): void {
    this.#isEmpty = false
    this.counts.bad++
    if (this.counts.bad <= badLinesKeptMax) this.badLines.push({ line, detail })
    notify(this.#terminal, `line ${line}: ${detail}`)
  }

  /**
   * Why the input is incomplete, or null. An export that fails at once leaves an empty file, so that counts as
   * incomplete too.
   */
  get whyCutShort(): string | null {
    if (this.#isEmpty) return 'the input is empty'
    const isCut = !this.#begunExports.isSubsetOf(this.#endedExports)
    return isCut ? 'the export was cut short: its last line, with "more":false, is missing' : null
  }

  get summary(): string {
    const { written, kept, expired, revived, siblingsDropped, bad } = this.counts
    const parts = [`imported ${amount(written, 'line')}`]
    if (kept > 0) parts.push(`skipped ${kept} whose keys had a value`)
    if (expired > 0) parts.push(`skipped ${expired} that had expired (--revive imports them)`)
    if (revived > 0) parts.push(`found ${amount(revived, 'expired value')} to revive`)
    if (siblingsDropped > 0) {
      parts.push(`left out ${amount(siblingsDropped, 'expired sibling')}`)
    }
    if (bad > 0) parts.push(`skipped ${amount(bad, 'bad line')}`)
    return parts.join(', ')
  }
}

async function importKeys(invocation: ImportCommand, file?: string): Promise<void> {
  const { client, options, terminal, isRedrawn, print } = invocation
  if (file === undefined && terminal.stdinIsInteractive) {
    throw usageExit('no input: name a file, or pipe NDJSON to the command')
  }
  // Writes are retried for a while. This empty batch makes a wrong address or quorum fail at once.
  await firstCall(() => client.batch([], { w: options.w }))
  if (file !== undefined && /^rediss?:\/\//.test(file)) {
    const { importRedis } = await import('./import-redis.ts')
    return importRedis(invocation, file)
  }
  if (options.dryRun || options.verify)
    throw usageExit('--dry-run and --verify need a redis:// or rediss:// URL')
  const report = new ImportReport(terminal)
  try {
    await importLines(invocation, file ?? '-', report)
  } catch (thrown) {
    if (report.counts.lines === 0) throw thrown
    const { exitCode, message } = exitFor(thrown)
    const state = `the import stopped near line ${report.counts.lines} and has ${report.summary}`
    throw new CliExit(exitCode, `${message}\n${state}; it is safe to run it again`)
  } finally {
    if (isRedrawn) await terminal.out(clearLine)
  }
  const { counts, badLines, whyCutShort } = report
  const json: ImportJson = {
    lines: counts.lines,
    written: counts.written,
    kept: counts.kept,
    expired: counts.expired,
    revived: counts.revived,
    siblingsDropped: counts.siblingsDropped,
    bad: counts.bad,
    badLines,
    cutShort: whyCutShort !== null,
    ...report.mark
  }
  await print(json, () => `${report.summary}\n`)
  if (whyCutShort !== null && !options.partial) {
    throw failedExit(`${whyCutShort}; export again, or accept it with --partial`)
  }
  if (counts.bad > 0) throw failedExit()
}

async function importLines(
  invocation: ImportCommand,
  file: string,
  report: ImportReport
): Promise<void> {
  const { client, options, terminal, isRedrawn } = invocation
  const { into, ifAbsent, w, revive } = options
  const writer = new KeyWriter(client, { ifAbsent, w, report })
  const heldTypes = new Map<string, BucketType>()
  /** The first bucket that a line has named. */
  let source: string | undefined

  /** Gives an unused bucket the type that a line names, once. Returns the type that the bucket then has. */
  async function adoptType(bucket: string, named: BucketType): Promise<BucketType> {
    const id = `${named} ${bucket}`
    const held = heldTypes.get(id) ?? (await setTypeIfUnused(invocation, bucket, named))
    heldTypes.set(id, held)
    return held
  }

  /** Returns the type of a bucket for a line that names none. It asks once. */
  async function typeOf(bucket: string): Promise<BucketType> {
    const id = `none ${bucket}`
    const held = heldTypes.get(id) ?? (await withRetries(() => client.bucket(bucket))).type
    heldTypes.set(id, held)
    return held
  }

  async function importLine(line: ParsedLine, number: number): Promise<void> {
    source ??= line.bucket
    if (into !== undefined && source !== (line.bucket ?? source)) {
      await writer.finish()
      throw secondBucketError(number, source, line.bucket)
    }
    report.noteLine(line)
    const bucket = into ?? line.bucket
    if (bucket === undefined) {
      if (line.entry === null) return
      throw new BadLine('it names no bucket; add one, or use --into')
    }
    let type = line.type === undefined ? undefined : await adoptType(bucket, line.type)
    if (line.entry === null) return
    const siblings = line.entry.siblings.map((sibling) => {
      if (revive === undefined || !hasExpired(sibling)) return sibling
      report.counts.revived++
      return withTimeToLive(sibling, revive)
    })
    const live = siblings.filter((sibling) => !hasExpired(sibling)).length
    if (live > 1) {
      type ??= await typeOf(bucket)
      if (type !== 'siblings') {
        throw new BadLine(
          `it has ${live} siblings, and a bucket of the type ${type} keeps one value: merge them, or import into a siblings bucket`
        )
      }
    }
    await writer.add({ number, bucket, type, key: line.entry.key, siblings })
  }

  for await (const bytes of splitLines(chunksOf(file, terminal), lineLimitsOf(client))) {
    const number = ++report.counts.lines
    try {
      if (typeof bytes === 'string') throw new BadLine(whyDropped[bytes])
      const line = parseLine(bytes)
      if (line !== null) await importLine(line, number)
    } catch (thrown) {
      if (!(thrown instanceof BadLine)) throw thrown
      report.noteBadLine(number, thrown.message)
    }
    if (isRedrawn && number % linesPerProgress === 0)
      await terminal.out(`${clearLine}${amount(report.counts.written, 'line')} imported\r`)
  }
  await writer.finish()
}

function secondBucketError(line: number, first = '', second = ''): CliExit {
  return failedExit(
    `--into takes the keys of one bucket, but line ${line} names ${printable(second)} after ${printable(first)}, and their keys could overwrite each other: import each bucket by itself`
  )
}

/** A string that is longer than the body of a batch cannot be written. The first long line makes the import ask for that limit. */
function lineLimitsOf(client: AnnealClient): LineLimits {
  let limits: ImportLimits | null = null
  return {
    bytesMax: lineMebibytesMax * mebi,
    uncheckedBytesMax: jsonBodyBytesMax(0),
    async stringLengthMax() {
      limits ??= await withRetries(() => limitsOf(client))
      return jsonBodyBytesMax(limits.valueBytes)
    }
  }
}

function hasExpired({ expires }: LineSibling): boolean {
  return typeof expires === 'string' && Date.parse(expires) <= Date.now()
}

/** Returns the sibling with a time to live that starts now. With 0, it never expires. */
function withTimeToLive(sibling: LineSibling, ttlSeconds: number): LineSibling {
  const expires = ttlSeconds === 0 ? null : isoTime(Date.now() + 1000 * ttlSeconds)
  return { ...sibling, expires }
}

/** Reads the file, or stdin if its name is `-`. Errors: CliExit. */
async function* chunksOf(file: string, terminal: Terminal): AsyncGenerator<Uint8Array> {
  const name = file === '-' ? 'stdin' : printable(file)
  let isFirst = true
  try {
    for await (const chunk of file === '-' ? terminal.stdin() : createReadStream(file)) {
      if (isFirst && gzipMagic.every((byte, i) => chunk[i] === byte))
        throw new Error('it is compressed; pipe it through gunzip')
      if (isFirst && rdbMagic.test(Buffer.from(chunk).toString('latin1', 0, 9)))
        throw new Error(rdbAdvice)
      isFirst = false
      yield chunk
    }
  } catch (thrown) {
    throw failedExit(`cannot read ${name}: ${messageOf(thrown)}`)
  }
}
