import type { ListedItem, ListOptions } from '../../client/index.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { CliExit, exitFor, failedExit } from '../common/exit.ts'
import { showCount } from '../common/format.ts'
import { quorumOption } from '../common/options.ts'
import { notify } from '../common/terminal.ts'
import { formatLine } from './line-format.ts'
import { firstCall, pagesOfKeys } from './retry.ts'

export function registerExport(program: CliCommand): void {
  addCommand(program, 'export', {
    summary: 'write the keys of a bucket to stdout, as NDJSON',
    details:
      'Each line has a key with all its siblings. The last line has "more":false, so that `anneal import` notices an export that was cut short. ' +
      'An export is not a snapshot: a key that changes meanwhile may appear in either state.',
    examples: ['export users > users.ndjson', 'export users --prefix ada | gzip > ada.ndjson.gz']
  })
    .argument('<bucket>', 'the bucket name')
    .option('--prefix <text>', 'only keys that start with this')
    .addOption(quorumOption('r'))
    .clusterAction(exportBucket, { hasJson: false })
}

async function exportBucket(
  { client, options, terminal }: Invocation<ListOptions>,
  bucket: string
) {
  const { type } = await firstCall(() => client.bucket(bucket))
  // The values come with the listing, whose cursor fails after a drop. Separate reads would take a drop for deletes.
  const listing = { prefix: options.prefix, r: options.r, values: true, state: true }
  // The last key is held back until the scan has ended, because its line marks the end of the export.
  let last: ListedItem | null = null
  let keys = 0
  try {
    for await (const { items: entries = [] } of pagesOfKeys(client, bucket, listing)) {
      let lines = ''
      for (const entry of entries) {
        if (last !== null) lines += formatLine({ bucket, type }, last, true)
        last = entry
      }
      keys += entries.length
      await terminal.out(lines)
      if (terminal.isOutClosed()) break
    }
  } catch (thrown) {
    const { exitCode, message } = exitFor(thrown)
    throw keys === 0 ? thrown : new CliExit(exitCode, `the export is incomplete: ${message}`)
  }
  if (!terminal.isOutClosed()) await terminal.out(formatLine({ bucket, type }, last, false))
  if (terminal.isOutClosed()) throw failedExit('the export is incomplete: its output was closed')
  notify(terminal, `exported ${showCount(keys, 'key')} of ${bucket}`)
}
