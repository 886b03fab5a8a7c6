import { readQuorumOf } from '../../client/data-calls.ts'
import type { DeletedKeys, Quorum } from '../../client/index.ts'
import { amount } from '../../core/wording.ts'
import type { Invocation } from '../common/command.ts'
import { printable } from '../common/format.ts'
import { requireConfirmation } from '../common/require-confirmation.ts'
import { clearLine, notify } from '../common/terminal.ts'
import { noteMinority } from '../data/note-minority.ts'
import { printKeys } from './ls.ts'
import { firstCall } from './retry.ts'

export interface DeletePrefixFlags {
  readonly prefix?: string
  readonly dryRun?: boolean
  readonly yes?: boolean
  readonly r?: Quorum | undefined
  readonly w?: Quorum
}

/** Without a terminal, a line of progress is written at most this often. */
const progressLineMs = 5000

/** `anneal delete --prefix`. */
export async function deleteByPrefix(
  invocation: Invocation<DeletePrefixFlags>,
  bucket: string,
  prefix: string
): Promise<void> {
  const { client, options, terminal, print } = invocation
  const { dryRun, yes, w, json } = options
  const r = readQuorumOf(options)
  if (dryRun) {
    await printKeys({ ...invocation, options: { ...options, r } }, bucket)
    if (!json) notify(terminal, 'this was a dry run: nothing was deleted')
    return
  }
  await firstCall(() => client.list(bucket, { prefix, r, limit: 1 }))
  const which = printable(`of ${bucket} that start with ${JSON.stringify(prefix)}`)
  if (!yes) await requireConfirmation(terminal, `Delete all keys ${which}?`, 'no key was deleted')

  let shownMs = performance.now()
  const onProgress = ({ deleted }: DeletedKeys) => {
    const text = `${amount(deleted, 'key')} deleted`
    if (terminal.stderrIsInteractive) return terminal.err(`${clearLine}${text}`)
    if (json || performance.now() - shownMs < progressLineMs) return
    shownMs = performance.now()
    notify(terminal, text)
  }
  const result = await client
    .deletePrefix(bucket, prefix, { r, w, onProgress })
    .finally(() => terminal.stderrIsInteractive && terminal.err(clearLine))
    .catch((thrown: unknown) => {
      notify(terminal, 'the delete is incomplete: run the command again to finish it')
      throw thrown
    })
  const { deleted, spared } = result
  const mark = noteMinority(terminal, 'write', result)
  const rest = spared === 0 ? '' : `, and spared ${spared} that changed meanwhile`
  await print(
    { bucket, prefix, deleted, spared, ...mark },
    () => `deleted ${amount(deleted, 'key')} ${which}${rest}\n`
  )
}
