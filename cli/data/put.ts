import { addCommand, type CliCommand } from '../common/command.ts'
import { showCount } from '../common/format.ts'
import { ttlOption } from '../common/options.ts'
import { addWriteOptions, type ReadThenWriteOptions, readThenWrite } from './read-then-write.ts'
import { readValue } from './read-value.ts'

interface PutOptions extends ReadThenWriteOptions {
  readonly contentType: string
  readonly ttl?: number
}

export function registerPut(program: CliCommand): void {
  const command = addCommand(program, 'put', {
    summary: 'store a value',
    details:
      'The command reads the key first and replaces all its values. With --blind, the new value may become a sibling of the old one.',
    examples: [
      'put users ada "Ada Lovelace"',
      'put images logo - < logo.png',
      'put sessions 4711 "signed in" --ttl 1h'
    ]
  })
    .keyArguments()
    .argument('[value]', 'the value; read from stdin if it is - or omitted')
    .option('--if-absent', 'only if the key has no value; needs a consistent bucket')
    .option('--content-type <type>', 'stored with the value', 'text/plain; charset=utf-8')
    .addOption(ttlOption())
  addWriteOptions(command).clusterAction<PutOptions>(async (write, bucket, key, given) => {
    const value = await readValue(given, write.terminal)
    const { contentType, ttl: ttlSeconds, w, ifMatch, ifAbsent } = write.options
    await readThenWrite(write, bucket, key, async (context) => {
      const result = await write.client.put(bucket, key, value, {
        context,
        contentType,
        ifMatch,
        ifNoneMatch: ifAbsent ? '*' : undefined,
        ttlSeconds,
        w
      })
      const expiry = result.expires === null ? '' : `, which expires at ${result.expires}`
      return {
        result,
        text: `stored ${showCount(value.length, 'byte')} as ${bucket}/${key}${expiry}`
      }
    })
  })
}
