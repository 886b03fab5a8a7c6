import type { AnnealClient, KeyDetails, ListOptions, Marked } from '../../client/index.ts'
import { sumOf } from '../../core/lists.ts'
import { forEachAtOnce } from '../../core/waiting.ts'
import { amount, showSize } from '../../core/wording.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { joinLines, printable, showIsoTime } from '../common/format.ts'
import { quorumOption, wholeNumber } from '../common/options.ts'
import { forStdout, notify, showJson, type Terminal, tabbedLine } from '../common/terminal.ts'
import { noteMinority } from '../data/note-minority.ts'
import { pagesOfKeys, wholePages, withRetries } from './retry.ts'

interface LsOptions extends ListOptions {
  readonly long?: boolean
  /** Adds up the keys and their sizes, for `delete --prefix --dry-run`. */
  readonly dryRun?: boolean
}

/** The columns of `--long` on a terminal, with their widths. Pages are printed as they arrive, so the widths are fixed. */
const columns = { size: 9, modified: 20, expires: 20, siblings: 8, etag: 19, type: 24, key: 0 }
const pageKeysMax = 5000
const sizesAtOnce = 8

export function registerLs(program: CliCommand): void {
  addCommand(program, 'ls', {
    summary: 'list the keys of a bucket',
    details:
      'The keys are sorted in byte order. --start and --end keep their meaning with --reverse. In a pipe, only control characters are escaped, and --long has these fields with tabs between them: bytes, time of the write, expiry, siblings, ETag, content type and key. --json has every name unchanged, and the metadata too.',
    examples: [
      'ls users',
      'ls orders --prefix ada/ --reverse --limit 20',
      'ls users --start a --end n',
      'ls attachments --prefix ada/ --long'
    ]
  })
    .argument('<bucket>', 'the bucket name')
    .option('--prefix <text>', 'only keys that start with this')
    .option('--start <key>', 'only keys from this one on')
    .option('--end <key>', 'only keys before this one')
    .option('--reverse', 'begin with the greatest key')
    .option('--limit <count>', 'at most this many keys', wholeNumber(1, 1e9))
    .option(
      '-l, --long',
      'also show the size, the times, the siblings, the ETag and the type; each document above 4 KiB costs a read'
    )
    .addOption(quorumOption('r'))
    .clusterAction(printKeys)
}

export async function printKeys(
  { client, options, terminal }: Invocation<LsOptions>,
  bucket: string
): Promise<void> {
  const { prefix, start, end, reverse, r, long, dryRun, json, limit = Infinity } = options
  // A document is printed only when it is complete.
  const pages: { keys: readonly string[]; details: readonly KeyDetails[] }[] = []
  let [found, bytes, escaped] = [0, 0, 0]
  let mark: Marked = {}
  // One key beyond the limit shows whether there are more.
  const range = {
    prefix,
    start,
    end,
    reverse,
    r,
    details: long || dryRun,
    limit: Math.min(limit + 1, pageKeysMax)
  }
  for await (const page of pagesOfKeys(dryRun ? wholePages(client) : client, bucket, range)) {
    if (!mark.minority) mark = noteMinority(terminal, 'read', page)
    const keys = page.keys.slice(0, limit - found)
    const details = await withSizes(client, bucket, page.details?.slice(0, keys.length) ?? [], r)
    bytes += sumOf(details, ({ size }) => size ?? 0)
    if (json) pages.push({ keys, details: long ? details : [] })
    else {
      const names = keys.map((key) => forStdout(terminal, key))
      escaped += names.filter((name, i) => name !== keys[i]).length
      const hasHead = long && terminal.isInteractive && found === 0 && keys.length > 0
      if (hasHead) await terminal.out(joinLines([aligned(Object.keys(columns))]))
      await terminal.out(joinLines(long ? details.map((one) => longLine(terminal, one)) : names))
    }
    found += page.keys.length
    if (found > limit || terminal.isOutClosed()) break
  }
  const more = found > limit
  if (json) {
    const keys = pages.flatMap((page) => page.keys)
    const details = long ? pages.flatMap((page) => page.details.map(documentOf)) : undefined
    const totals = dryRun ? { count: found, bytes } : {}
    return terminal.out(showJson({ bucket, keys, details, more, ...totals, ...mark }))
  }
  if (escaped > 0 && !terminal.isInteractive)
    notify(
      terminal,
      `control characters or text like their escapes were escaped in ${amount(escaped, 'key')}; --json has the exact names`
    )
  if (more) notify(terminal, `there are more keys than --limit ${limit}`)
  const which =
    (prefix ? ` that start with ${prefix}` : '') + (start || end ? ' in that range' : '')
  if (found === 0) notify(terminal, `${bucket} has no keys${which}`)
  // A closed output has ended the listing early, so the sums would be too low.
  else if (dryRun && !terminal.isOutClosed())
    notify(terminal, `this would delete ${amount(found, 'key')} with ${showSize(bytes)}`)
}

/** Reads the size of each large document, which a listing does not load. A document that was deleted meanwhile keeps none. */
async function withSizes(
  client: AnnealClient,
  bucket: string,
  listed: readonly KeyDetails[],
  r: LsOptions['r']
): Promise<KeyDetails[]> {
  const details = [...listed]
  const unsized = listed.entries().filter(([, { size }]) => size === null)
  await forEachAtOnce(unsized, sizesAtOnce, async ([i, one]) => {
    const head = await withRetries(() => client.head(bucket, one.key, { r }))
    if (head.kind === 'value') details[i] = { ...one, size: head.size }
  })
  return details
}

function longLine(terminal: Terminal, details: KeyDetails): string {
  const { key, size, lastModified, expires, siblings, etag, contentType } = details
  const times = [showIsoTime(lastModified), expires === null ? 'never' : showIsoTime(expires)]
  const fields = [...times, String(siblings), etag, contentType]
  if (terminal.isInteractive)
    return aligned([size === null ? '-' : showSize(size), ...fields, key].map(printable))
  return `${tabbedLine(terminal, [String(size ?? '-'), ...fields])}\t${forStdout(terminal, key)}`
}

function aligned(cells: readonly string[]): string {
  const widths = Object.values(columns)
  return cells.map((cell, i) => cell.padEnd(widths[i] ?? 0)).join('  ')
}

function documentOf(details: KeyDetails): object {
  return { ...details, meta: Object.fromEntries(details.meta) }
}
