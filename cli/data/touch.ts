import { addCommand, type CliCommand } from '../common/command.ts'
import { failedExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { ifMatchOption, ttlOption } from '../common/options.ts'

export function registerTouch(program: CliCommand): void {
  addCommand(program, 'touch', {
    summary: 'set the expiry of a key in a consistent bucket',
    details: 'The exit code is 1 if the key has no value.',
    examples: ['touch sessions 4711 --ttl 1h']
  })
    .keyArguments()
    .addOption(ifMatchOption())
    .addOption(ttlOption())
    .clusterAction<{ readonly ttl?: number; readonly ifMatch?: string }>(
      async ({ client, options, print }, bucket, key) => {
        const result = await client.touch(bucket, key, {
          ttlSeconds: options.ttl,
          ifMatch: options.ifMatch
        })
        const name = printable(`${bucket}/${key}`)
        if (result === null) throw failedExit(`${name} has no value`)
        const { etag, revision, expires } = result
        const expiry = expires === null ? 'never expires' : `expires at ${expires}`
        await print({ bucket, key, etag, revision, expires }, () => `${name} ${expiry}\n`)
      }
    )
}
