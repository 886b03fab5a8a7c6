import { isUtf8 } from 'node:buffer'
import type { GetResult, ReadOptions, Sibling } from '../../client/index.ts'
import { latin1Bytes } from '../../core/bytes.ts'
import { amount } from '../../core/wording.ts'
import { Collection } from '../../server/redis/commands/collection.ts'
import { addCommand, type CliCommand } from '../common/command.ts'
import { failedExit } from '../common/exit.ts'
import { printable, table } from '../common/format.ts'
import { quorumOption } from '../common/options.ts'
import { notify, showJson, type Terminal } from '../common/terminal.ts'
import { noteMinority } from './note-minority.ts'
import { valueDocument } from './value-document.ts'

const previewBytesMax = 60
const membersShown = 1000
const cellCharactersMax = 200

export function registerGet(program: CliCommand): void {
  addCommand(program, 'get', {
    summary: 'write the value of a key to stdout',
    details: 'If concurrent writes left siblings, the command lists them and exits with 1.',
    examples: ['get users ada', 'get images logo > logo.png']
  })
    .keyArguments()
    .option('--context <context>', 'require a result at least as new as this causal context')
    .addOption(quorumOption('r'))
    .addOption(quorumOption('w', 'ignored by reads'))
    .clusterAction<ReadOptions>(async ({ client, options, terminal }, bucket, key) => {
      const result = await client.get(bucket, key, { r: options.r, context: options.context })
      const mark = noteMinority(terminal, 'read', result)
      if (!options.json) return show(printable(`${bucket}/${key}`), result, terminal)
      await terminal.out(
        showJson({ bucket, key, ...resultDocument(result), context: result.context, ...mark })
      )
      if (result.kind !== 'value') throw failedExit()
    })
}

async function show(name: string, result: GetResult, terminal: Terminal): Promise<void> {
  if (result.kind === 'missing') {
    const why = result.deleted ? 'it was deleted' : 'there is no such key'
    throw failedExit(`${name} has no value: ${why}`)
  }
  if (result.kind === 'siblings') {
    const rows = result.siblings.map(siblingRow)
    terminal.err(table(['etag', 'size', 'written', 'expires', 'value'], rows))
    const problem = `${name} has ${rows.length} values from concurrent writes`
    const advice = 'replace them with `anneal put`, or show them in full with --json'
    throw failedExit(`${problem}; ${advice}`)
  }
  if (!terminal.isInteractive) return terminal.out(result.value)
  const collection = Collection.decode(result.contentType, result.value)
  await terminal.out(collection === null ? result.value : collectionTable(collection))
  if (collection === null && result.value.at(-1) !== 0x0a) await terminal.out('\n')
  if (result.expires !== null) notify(terminal, `${name} expires at ${result.expires}`)
}

const collectionWords = {
  hash: ['hash', 'field', 'value'],
  set: ['set', 'member'],
  zset: ['sorted set', 'member', 'score']
} as const

function collectionTable(collection: Collection): string {
  const [name, ...head] = collectionWords[collection.type]
  const rows = collection
    .entries()
    .slice(0, membersShown)
    .map((entry) => entry.slice(0, head.length).map(String).map(cellOf))
  const rest =
    collection.size > membersShown ? '… redirect the output to get all of them as JSON\n' : ''
  return `a ${name} with ${amount(collection.size, head[0])}\n${table(head, rows)}${rest}`
}

function cellOf(byteString: string): string {
  const bytes = latin1Bytes(byteString)
  const text = isUtf8(bytes) ? bytes.toString() : `0x${bytes.toString('hex')}`
  return printable(text.length > cellCharactersMax ? `${text.slice(0, cellCharactersMax)}…` : text)
}

function siblingRow({ etag, value, lastModified, expires }: Sibling): string[] {
  const start = Buffer.from(value.subarray(0, previewBytesMax)).toString('utf8')
  const more = value.length > previewBytesMax ? '…' : ''
  const preview = start.includes('\ufffd') ? '(binary)' : printable(start + more)
  return [printable(etag), amount(value.length, 'byte'), lastModified, expires ?? 'never', preview]
}

function resultDocument(result: GetResult): object {
  if (result.kind === 'missing') return { found: false, deleted: result.deleted }
  if (result.kind === 'value') return { found: true, ...valueDocument(result) }
  return { found: true, siblings: result.siblings.map(valueDocument) }
}
