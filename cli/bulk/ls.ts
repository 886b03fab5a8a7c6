import type { KeyDetails, ListOptions } from '../../client/index.ts'
import { amount, showSize } from '../../core/wording.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { joinLines, printable, showIsoTime } from '../common/format.ts'
import { quorumOption, wholeNumber } from '../common/options.ts'
import { forStdout, notify, showJson, type Terminal, tabbedLine } from '../common/terminal.ts'
import { pagesOfKeys } from './retry.ts'

interface LsOptions extends ListOptions {
  readonly long?: boolean
}

/** The columns of `--long` on a terminal, with their widths. Pages are printed as they arrive, so the widths are fixed. */
const columns = { size: 9, modified: 20, expires: 20, siblings: 8, etag: 19, type: 24, key: 0 }
const pageKeysMax = 5000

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
      'also show the size, the times, the siblings, the ETag and the type; a document above 4 KiB has no size'
    )
    .addOption(quorumOption('r'))
    .clusterAction(printKeys)
}

export async function printKeys(
  { client, options, terminal }: Invocation<LsOptions>,
  bucket: string
): Promise<void> {
  const { prefix, start, end, reverse, r, long, json, limit = Infinity } = options
  // A document is printed only when it is complete.
  const pages: { keys: readonly string[]; details: readonly KeyDetails[] }[] = []
  let [found, escaped] = [0, 0]
  // One key beyond the limit shows whether there are more.
  const range = {
    prefix,
    start,
    end,
    reverse,
    r,
    details: long,
    limit: Math.min(limit + 1, pageKeysMax)
  }
  for await (const page of pagesOfKeys(client, bucket, range)) {
    const keys = page.keys.slice(0, limit - found)
    const details = page.details?.slice(0, keys.length) ?? []
    if (json) pages.push({ keys, details })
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
    return terminal.out(showJson({ bucket, keys, details, more }))
  }
  if (escaped > 0 && !terminal.isInteractive)
    notify(
      terminal,
      `control characters were escaped in ${amount(escaped, 'key')}; --json has the exact names`
    )
  if (more) notify(terminal, `there are more keys than --limit ${limit}`)
  const which =
    (prefix ? ` that start with ${prefix}` : '') + (start || end ? ' in that range' : '')
  if (found === 0) notify(terminal, `${bucket} has no keys${which}`)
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
