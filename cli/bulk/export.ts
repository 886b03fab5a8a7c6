import { setImmediate as nextTick } from 'node:timers/promises'
import type { AnnealClient, ListedItem, ListOptions, Marked } from '../../client/index.ts'
import { amount } from '../../core/wording.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { CliExit, exitFor, failedExit, usageExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { quorumOption } from '../common/options.ts'
import { clearLine, notify } from '../common/terminal.ts'
import { noteMinority } from '../data/note-minority.ts'
import { formatLine } from './line-format.ts'
import { firstCall, pagesOfKeys, wholePages } from './retry.ts'

export function registerExport(program: CliCommand): void {
  addCommand(program, 'export', {
    summary: 'write the keys of a bucket to stdout, as NDJSON',
    details:
      'Each line has a key with all its siblings. The last line has "more":false, so that `anneal import` notices an export that was cut short. ' +
      'An export is not a snapshot: a key that changes meanwhile may appear in either state. ' +
      'It needs a majority of the replicas even if the quorum of the bucket is available, unless you pass --r available. ' +
      'Several exports can share a bucket with --start and --end. Import each of their files by itself, so that a cut is noticed.',
    examples: [
      'export users > users.ndjson',
      'export users --prefix ada | gzip > ada.ndjson.gz',
      'export users --start a --end n > first.ndjson'
    ]
  })
    .argument('<bucket>', 'the bucket name')
    .option('--prefix <text>', 'only keys that start with this')
    .option('--start <key>', 'only keys from this one on')
    .option('--end <key>', 'only keys before this one')
    .option('--allow-empty', 'accept a bucket that has neither keys nor properties')
    .addOption(quorumOption('r'))
    .clusterAction(exportBucket, { hasJson: false })
}

async function exportBucket(
  { client, options, terminal }: Invocation<ListOptions & { readonly allowEmpty?: boolean }>,
  bucket: string
) {
  const { prefix, start, end, r } = options
  if (start && end && Buffer.from(start).compare(Buffer.from(end)) > 0)
    throw usageExit('--start comes after --end, so the range has no keys')
  const { type } = await firstCall(() => client.bucket(bucket))
  // The values come with the listing, whose cursor fails after a drop. Separate reads would take a drop for deletes.
  const listing = { prefix, start, end, r, values: true, state: true }
  // Lines of keys on the same terminal would tear the progress apart.
  const showsProgress = terminal.stderrIsInteractive && !terminal.isInteractive
  // The last key is held back until the scan has ended, because its line marks the end of the export.
  let last: ListedItem | null = null
  let keys = 0
  let mark: Marked = {}
  const list = async (bucket: string, range: ListOptions) => {
    const page = await wholePages(client).list(bucket, range)
    if (!mark.minority) mark = noteMinority(terminal, 'read', page)
    return page
  }
  try {
    for await (const { items: entries = [] } of oneAhead(pagesOfKeys({ list }, bucket, listing))) {
      let lines = ''
      for (const entry of entries) {
        if (last !== null) lines += formatLine({ bucket, type }, last, true)
        last = entry
      }
      keys += entries.length
      await terminal.out(lines)
      if (terminal.isOutClosed()) break
      if (showsProgress) terminal.err(`${clearLine}${amount(keys, 'key')} exported`)
    }
  } catch (thrown) {
    const { exitCode, message } = exitFor(thrown)
    throw keys === 0 ? thrown : new CliExit(exitCode, `the export is incomplete: ${message}`)
  } finally {
    if (showsProgress) terminal.err(clearLine)
  }
  if (keys === 0 && !options.allowEmpty && (await isUnknownBucket(client, bucket)))
    throw failedExit(
      `there is no bucket ${printable(bucket)} with keys or properties; \`anneal buckets\` lists the others, and --allow-empty exports it all the same`
    )
  if (!terminal.isOutClosed()) await terminal.out(formatLine({ bucket, type }, last, false))
  if (terminal.isOutClosed()) throw failedExit('the export is incomplete: its output was closed')
  notify(terminal, `exported ${amount(keys, 'key')} of ${bucket}`)
}

/** Whether a bucket has neither keys nor properties. A bucket need not be created, so this is the only sign of a misspelt name. */
async function isUnknownBucket(client: AnnealClient, name: string): Promise<boolean> {
  if ((await client.buckets()).some(({ bucket }) => bucket === name)) return false
  // The list comes from counters, which may lack the first keys of a bucket.
  return (await client.keys(name, { limit: 1 }).next()).done === true
}

/** Fetches the next item while the caller works on one. */
async function* oneAhead<T>(items: AsyncIterator<T>): AsyncGenerator<T> {
  for (let item = await items.next(); !item.done;) {
    const next = items.next()
    // The error is thrown below, unless the caller has left by then.
    next.catch(() => {})
    // The request must leave before the caller blocks the event loop.
    await nextTick()
    yield item.value
    item = await next
  }
}
