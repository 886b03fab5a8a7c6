import { readQuorumOf } from '../../client/data-calls.ts'
import { editOf } from '../../client/edit.ts'
import { type GetResult, hasCode, type WriteResult } from '../../client/index.ts'
import { markOf } from '../../client/results.ts'
import { putUnlessLossy, valuesOf } from '../../client/update.ts'
import { amount } from '../../core/wording.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { usageExit } from '../common/exit.ts'
import { ttlOption } from '../common/options.ts'
import { addWriteOptions, type ReadThenWriteOptions, readThenWrite } from './read-then-write.ts'
import { readValue } from './read-value.ts'

interface PutOptions extends ReadThenWriteOptions {
  readonly contentType?: string
  readonly meta: boolean
  readonly allowEmpty?: boolean
  readonly ttl?: number
}

interface Put {
  readonly bucket: string
  readonly key: string
  readonly value: Uint8Array
  readonly context: string | undefined
}

const plainText = 'text/plain; charset=utf-8'
const lossesMax = 100

export function registerPut(program: CliCommand): void {
  const command = addCommand(program, 'put', {
    summary: 'store a value',
    details:
      'The command reads the key first and replaces all its values. The key keeps its expiry, its content type and its metadata, unless a flag names them. With --blind it keeps nothing, and the new value may become a sibling of the old one.',
    examples: [
      'put users ada "Ada Lovelace"',
      'put images logo - < logo.png',
      'put sessions 4711 "signed in" --ttl 1h'
    ]
  })
    .keyArguments()
    .argument('[value]', 'the value, or - to read it from stdin')
    .option('--allow-empty', 'accept a value that is empty, or only a line end')
    .option('--if-absent', 'only if the key has no value; needs a consistent bucket')
    .option('--content-type <type>', `stored with the value (default: unchanged, or ${plainText})`)
    .option('--no-meta', 'remove the metadata')
    .addOption(ttlOption("unchanged, or the bucket's"))
  addWriteOptions(command).clusterAction<PutOptions>(async (write, bucket, key, given) => {
    const value = await readValue(given, write.terminal)
    // An unset variable or a failed command before a pipe gives an empty value, to which `echo` adds a line end.
    const isEmpty = value.length === 0 || (value.length === 1 && value[0] === 0x0a)
    if (isEmpty && !write.options.allowEmpty)
      throw usageExit('the value is empty, so nothing was written; --allow-empty stores it')
    await readThenWrite(write, bucket, key, async (context, read) => {
      const result = await putValue(write, { bucket, key, value, context }, read)
      const expiry = result.expires === null ? '' : `, which expires at ${result.expires}`
      return {
        result,
        text: `stored ${amount(value.length, 'byte')} as ${bucket}/${key}${expiry}`
      }
    })
  })
}

/** Writes a value that keeps what the flags do not name. In a consistent bucket, it reads again if another client was first. */
async function putValue(
  { client, options }: Invocation<PutOptions>,
  { bucket, key, value, context }: Put,
  first: GetResult | null
): Promise<WriteResult> {
  const { contentType, ttl: ttlSeconds, r, w, blind, ifMatch, ifAbsent } = options
  const named = { contentType, ttlSeconds, meta: options.meta ? undefined : {} }
  const readKey = async () =>
    blind || ifAbsent ? null : client.get(bucket, key, { r: readQuorumOf(options) })
  for (let read = first ?? (await readKey()), losses = 0; ; read = await readKey()) {
    const edit = editOf(read === null ? [] : valuesOf(read), named, { contentType: plainText })
    const revised = read?.kind === 'value' && read.revision !== undefined ? read.etag : undefined
    const isTied = revised !== undefined && (ifMatch ?? '*') === '*'
    const put = {
      ...edit,
      context,
      // The node reads the key to keep its expiry or its metadata.
      r: edit.keepTtl || edit.keepMeta ? r : undefined,
      w,
      ifMatch: isTied ? revised : ifMatch,
      ifNoneMatch: ifAbsent ? '*' : undefined
    }
    const mark = markOf(read?.minority)
    if (options.context !== undefined)
      return { ...(await putUnlessLossy(client, bucket, key, value, put)), ...mark }
    try {
      return { ...(await client.put(bucket, key, value, put)), ...mark }
    } catch (thrown) {
      const hasLost = isTied && hasCode(thrown, 'precondition_failed') && !thrown.mayBeApplied
      if (!hasLost || ++losses > lossesMax) throw thrown
    }
  }
}
