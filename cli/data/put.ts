import { editOf } from '../../client/edit.ts'
import { amount } from '../../core/wording.ts'
import { addCommand, type CliCommand } from '../common/command.ts'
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

const plainText = 'text/plain; charset=utf-8'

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
    .argument('[value]', 'the value; read from stdin if it is - or omitted')
    .option('--allow-empty', 'accept a value that is empty, or only a line end')
    .option('--if-absent', 'only if the key has no value; needs a consistent bucket')
    .option('--content-type <type>', `stored with the value (default: unchanged, or ${plainText})`)
    .option('--no-meta', 'remove the metadata')
    .addOption(ttlOption("unchanged, or the bucket's"))
  addWriteOptions(command).clusterAction<PutOptions>(async (write, bucket, key, given) => {
    const value = await readValue(given, write.terminal)
    const { contentType, ttl: ttlSeconds, meta, allowEmpty, w, ifMatch, ifAbsent } = write.options
    // An unset variable or a failed command before a pipe gives an empty value, to which `echo` adds a line end.
    const isEmpty = value.length === 0 || (value.length === 1 && value[0] === 0x0a)
    if (isEmpty && !allowEmpty)
      throw usageExit('the value is empty, so nothing was written; --allow-empty stores it')
    const named = { contentType, ttlSeconds, meta: meta ? undefined : {} }
    await readThenWrite(write, bucket, key, async (context, readValues) => {
      const edit = editOf(await readValues(), named, { contentType: plainText })
      const result = await write.client.put(bucket, key, value, {
        context,
        ...edit,
        // The node reads the key to keep its expiry.
        r: edit.keepTtl ? write.options.r : undefined,
        ifMatch,
        ifNoneMatch: ifAbsent ? '*' : undefined,
        w
      })
      const expiry = result.expires === null ? '' : `, which expires at ${result.expires}`
      return {
        result,
        text: `stored ${amount(value.length, 'byte')} as ${bucket}/${key}${expiry}`
      }
    })
  })
}
