import { createReadStream } from 'node:fs'
import type { BatchResult, Quorum } from '../../client/index.ts'
import { messageOf } from '../../core/errors.ts'
import { mebi } from '../../core/limits.ts'
import { isoTime } from '../../core/wording.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { CliExit, exitFor, failedExit, usageExit } from '../common/exit.ts'
import { printable, showCount } from '../common/format.ts'
import { quorumOption, reviveOption } from '../common/options.ts'
import { clearLine, notify, type Terminal } from '../common/terminal.ts'
import { type KeyLine, KeyWriter } from './key-writer.ts'
import { BadLine, type LineSibling, parseLine } from './line-format.ts'
import { firstCall } from './retry.ts'
import { setTypeIfUnused } from './set-type-if-unused.ts'
import { splitLines } from './split-lines.ts'

type ImportCommand = Invocation<{
  readonly into?: string
  readonly ifAbsent?: boolean
  readonly partial?: boolean
  /** The time to live for expired values, in seconds; 0 for never. */
  readonly revive?: number
  readonly w?: Quorum
}>

/** The longest line. It has room for the largest key, with 64 MiB of siblings, in base64. */
const lineMebibytesMax = 96
/** The JSON document lists at most this many bad lines. Stderr names all of them. */
const badLinesKeptMax = 100
const linesPerProgress = 2000

export function registerImport(program: CliCommand): void {
  addCommand(program, 'import', {
    summary: 'write keys from NDJSON, or from a Redis server',
    details:
      'Each line replaces the values of its key, so an import may be run again. A line is {"bucket":"b","key":"k","value":"BASE64"} at the least.\n\n' +
      'The command skips bad lines and names them. The exit code is 1 if there are any, or if an export was cut short.\n\n' +
      'From a Redis server, it copies database n into the bucket redis-n, and skips and counts the keys that Anneal cannot hold.',
    examples: [
      'import users.ndjson',
      'import --into people --if-absent < users.ndjson',
      'import redis://127.0.0.1:6379'
    ]
  })
    .argument(
      '[file]',
      'the file, or a redis:// or rediss:// URL; read from stdin if it is - or omitted'
    )
    .option('--into <bucket>', 'write to this bucket instead of the one in each line')
    .option('--if-absent', 'skip the keys that have a value')
    .addOption(reviveOption())
    .option('--partial', 'accept an empty input, or an export without its last line')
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
  /** For each bucket that an export has named, whether its last line has arrived. */
  readonly #hasEnded = new Map<string | undefined, boolean>()
  #isEmpty = true
  readonly #terminal: Terminal

  constructor(terminal: Terminal) {
    this.#terminal = terminal
  }

  noteLine(bucket: string | undefined, more: boolean | undefined): void {
    this.#isEmpty = false
    if (more !== undefined) this.#hasEnded.set(bucket, !more || this.#hasEnded.get(bucket) === true)
  }

  noteResult(
    { number, siblings }: KeyLine,
    { outcome, written = 0, detail = '' }: BatchResult
  ): void {
    if (outcome === undefined) this.noteBadLine(number, detail)
    else this.counts[outcome]++
    if (outcome === 'written') this.counts.siblingsDropped += siblings.length - written
  }

  noteBadLine(line: number, detail: string): void {
    this.#isEmpty = false
    if (++this.counts.bad <= badLinesKeptMax) this.badLines.push({ line, detail })
    notify(this.#terminal, `line ${line}: ${detail}`)
  }

  /**
   * Why the input is incomplete, or null. An export that fails at once leaves an empty file, so that counts as
   * incomplete too.
   */
  get whyCutShort(): string | null {
    if (this.#isEmpty) return 'the input is empty'
    const isCut = [...this.#hasEnded.values()].includes(false)
    return isCut ? 'the export was cut short: its last line, with "more":false, is missing' : null
  }

  get summary(): string {
    const { written, kept, expired, revived, siblingsDropped, bad } = this.counts
    const parts = [
      `imported ${showCount(written, 'key')}`,
      kept > 0 && `skipped ${kept} that had a value`,
      expired > 0 && `skipped ${expired} that had expired (--revive imports them)`,
      revived > 0 && `found ${showCount(revived, 'expired value')} to revive`,
      siblingsDropped > 0 &&
        `left out ${showCount(siblingsDropped, 'sibling')} (expired, or in an lww bucket)`,
      bad > 0 && `skipped ${showCount(bad, 'bad line')}`
    ]
    return parts.filter(Boolean).join(', ')
  }
}

async function importKeys(invocation: ImportCommand, file?: string): Promise<void> {
  const { client, options, terminal, isRedrawn, print } = invocation
  if (file === undefined && terminal.stdinIsInteractive) {
    throw usageExit('no input: name a file, or pipe NDJSON to the command')
  }
  // Writes are retried for a while, but a wrong address or quorum should fail at once.
  await firstCall(() => client.batch([], { w: options.w }))
  if (file !== undefined && /^rediss?:\/\//.test(file)) {
    const { importRedis } = await import('./import-redis.ts')
    return importRedis(invocation, file)
  }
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
  await print({ ...counts, badLines, cutShort: whyCutShort !== null }, () => `${report.summary}\n`)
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
  /** For each type in the input and each bucket, the type that the bucket has. */
  const heldTypes = new Map<string, BucketType>()
  for await (const bytes of splitLines(chunksOf(file, terminal), lineMebibytesMax * mebi)) {
    const number = ++report.counts.lines
    try {
      if (bytes === null) throw new BadLine(`it is longer than ${lineMebibytesMax} MiB`)
      const line = parseLine(bytes)
      if (line === null) continue
      report.noteLine(line.bucket, line.more)
      const bucket = into ?? line.bucket
      const typed = `${line.type} ${bucket}`
      if (line.type !== undefined && bucket !== undefined && !heldTypes.has(typed))
        heldTypes.set(typed, await setTypeIfUnused(invocation, bucket, line.type))
      if (line.entry === null) continue
      if (bucket === undefined) throw new BadLine('it names no bucket; add one, or use --into')
      const { key, siblings: given } = line.entry
      const siblings = revive === undefined ? given : given.map((one) => revived(one, revive))
      report.counts.revived += siblings.filter((one, i) => one !== given[i]).length
      await writer.add({ number, bucket, type: heldTypes.get(typed), key, siblings })
    } catch (thrown) {
      if (!(thrown instanceof BadLine)) throw thrown
      report.noteBadLine(number, thrown.message)
    }
    if (isRedrawn && number % linesPerProgress === 0)
      await terminal.out(`${clearLine}${report.counts.written} keys imported\r`)
  }
  await writer.finish()
}

/** Gives an expired sibling a new time to live. Returns any other sibling unchanged. */
function revived(sibling: LineSibling, ttlSeconds: number): LineSibling {
  const nowMs = Date.now()
  if (!(Date.parse(sibling.expires ?? '') <= nowMs)) return sibling
  const expires = ttlSeconds === 0 ? null : isoTime(nowMs + 1000 * ttlSeconds)
  return { ...sibling, expires }
}

async function* chunksOf(file: string, terminal: Terminal): AsyncGenerator<Uint8Array> {
  const name = file === '-' ? 'stdin' : printable(file)
  let isFirst = true
  try {
    for await (const chunk of file === '-' ? terminal.stdin() : createReadStream(file)) {
      if (isFirst && chunk[0] === 0x1f && chunk[1] === 0x8b)
        throw new Error('it is compressed; pipe it through gunzip')
      isFirst = false
      yield chunk
    }
  } catch (thrown) {
    throw failedExit(`cannot read ${name}: ${messageOf(thrown)}`)
  }
}
