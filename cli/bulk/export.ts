import type { Command } from 'commander'
import type { AnnealClient, BatchResult, ListOptions, Quorum, Sibling } from '../../client/index.ts'
import { addCommand, clusterAction, type Invocation } from '../common/command.ts'
import { CliExit, exitFor, failedExit } from '../common/exit.ts'
import { printable, showCount } from '../common/format.ts'
import { quorumOption } from '../common/options.ts'
import type { Terminal } from '../common/terminal.ts'
import { formatLine } from './line-format.ts'
import { batchErrorOf, firstCall, pagesOfKeys, withRetries } from './retry.ts'

const pageKeys = 2000
/** The sizes of the values are unknown before they are read, so a batch starts small and adapts to this size. */
const batchBytes = 2 * 1024 * 1024
const batchKeysMax = 250

interface Entry {
  readonly key: string
  readonly siblings: readonly Sibling[]
}

export function registerExport(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'export', {
    summary: 'write the keys of a bucket to stdout, as NDJSON',
    details:
      'Each line has a key with all its siblings. The last line has "more":false, so that `anneal import` notices an export that was cut short. ' +
      'An export is not a snapshot: a key that changes meanwhile may appear in either state.',
    examples: ['export users > users.ndjson', 'export users --prefix ada | gzip > ada.ndjson.gz']
  })
    .argument('<bucket>', 'the bucket name')
    .option('--prefix <text>', 'only keys that start with this')
    .addOption(quorumOption('r'))
  clusterAction(command, terminal, exportBucket, { hasJson: false })
}

async function exportBucket(
  { client, options, terminal }: Invocation<ListOptions>,
  bucket: string
) {
  const { type } = await firstCall(() => client.bucket(bucket))
  // The last key is held back until the scan has ended, because its line marks the end of the export.
  let last: Entry | null = null
  let keys = 0
  try {
    for await (const entries of readBucket(client, bucket, options)) {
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
  terminal.err(`anneal: exported ${showCount(keys, 'key')} of ${printable(bucket)}\n`)
}

async function* readBucket(client: AnnealClient, bucket: string, { prefix, r }: ListOptions) {
  let size = 4
  for await (const page of pagesOfKeys(client, bucket, { prefix, r, limit: pageKeys })) {
    for (let from = 0; from < page.length; ) {
      const keys = page.slice(from, from + size)
      const { entries, done } = await withRetries(() => readKeys(client, bucket, keys, r))
      from += done
      const bytes = entries
        .flatMap(({ siblings }) => siblings)
        .reduce((sum, { value }) => sum + value.length, 1)
      size = Math.min(Math.ceil((done * batchBytes) / bytes), 2 * size, batchKeysMax)
      yield entries
    }
  }
}

/**
 * Reads keys in one batch, and returns the results before the first failure. It throws if the first key fails. A key that
 * was deleted after the listing is skipped.
 */
async function readKeys(
  client: AnnealClient,
  bucket: string,
  keys: readonly string[],
  r: Quorum | undefined
) {
  const results = await client.batch(
    keys.map((key) => ({ op: 'get', bucket, key, state: true })),
    { r }
  )
  const entries: Entry[] = []
  for (const [index, key] of keys.entries()) {
    const result = results[index] ?? { status: 0 }
    if (result.siblings !== undefined) entries.push({ key, siblings: result.siblings })
    else if (hasValue(result)) entries.push({ key, siblings: [result] })
    else if (result.code === 'not_found') continue
    else if (index === 0) throw batchErrorOf(result, client)
    else return { entries, done: index }
  }
  return { entries, done: keys.length }
}

function hasValue(result: BatchResult): result is BatchResult & Sibling {
  return result.value !== undefined
}
