import { readQuorumOf } from '../../client/data-calls.ts'
import type { GetResult, Quorum, WriteResult } from '../../client/index.ts'
import { amount } from '../../core/wording.ts'
import type { CliCommand, Invocation } from '../common/command.ts'
import { usageExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { ifMatchOption, quorumOption } from '../common/options.ts'
import { notify } from '../common/terminal.ts'
import { noteMinority } from './note-minority.ts'

/** The options that `put` and `delete` share. Only `put` has `ifAbsent`. */
export interface ReadThenWriteOptions {
  readonly context?: string
  readonly blind?: boolean
  readonly ifMatch?: string
  readonly ifAbsent?: boolean
  readonly r?: Quorum
  readonly w?: Quorum
}

export function addWriteOptions(command: CliCommand): CliCommand {
  return command
    .addOption(ifMatchOption())
    .option('--context <context>', 'replace only what the read with this causal context has seen')
    .option('--blind', 'do not read first')
    .addOption(quorumOption('r', 'the quorum of the initial read'))
    .addOption(quorumOption('w'))
}

/** Reads the key unless an option replaces the read, passes the causal context and that read to `write`, and prints the result. */
export async function readThenWrite(
  { client, options, terminal, print }: Invocation<ReadThenWriteOptions>,
  bucket: string,
  key: string,
  write: (
    context: string | undefined,
    read: GetResult | null
  ) => Promise<{ result?: WriteResult; text: string }>
): Promise<void> {
  const { blind, context, ifMatch, ifAbsent } = options
  if (blind && context !== undefined) {
    throw usageExit('--blind and --context cannot be used together')
  }
  const skipsRead = blind || ifAbsent || (context ?? ifMatch) !== undefined
  const read = skipsRead ? null : await client.get(bucket, key, { r: readQuorumOf(options) })
  const { result, text } = await write(read?.context ?? context, read)
  const written = result ?? { context: null, etag: null, expires: null }
  const siblingsSettled = read?.kind === 'siblings' ? read.siblings.length : 0
  const mark = noteMinority(terminal, result ? 'write' : 'read', read, result)
  await print({ bucket, key, ...written, siblingsSettled, ...mark }, () => `${printable(text)}\n`)
  if (siblingsSettled > 0) notify(terminal, `this replaced ${amount(siblingsSettled, 'sibling')}`)
}
