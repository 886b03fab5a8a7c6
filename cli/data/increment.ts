import { InvalidArgumentError } from 'commander'
import { addCommand, type CliCommand } from '../common/command.ts'
import { ifMatchOption, timeToLive } from '../common/options.ts'

interface IncrementFlags {
  readonly by?: bigint
  readonly ttl?: number
  readonly ifMatch?: string
}

export function registerIncrement(program: CliCommand): void {
  addCommand(program, 'increment', {
    summary: 'add to a number in a consistent bucket',
    details:
      'A key without a value starts at 0. The command prints the new number. It never resends an increment that may have been applied.',
    examples: ['increment limits ada --ttl 1m', 'increment stock tea --by -2']
  })
    .keyArguments()
    .addOption(ifMatchOption())
    .option('--by <number>', 'the amount, which may be negative (default: 1)', parseAmount)
    .option('--ttl <time>', "time to live of a new key (default: the bucket's)", timeToLive)
    .clusterAction<IncrementFlags>(async ({ client, options, print }, bucket, key) => {
      const { by, ttl: ttlSeconds, ifMatch } = options
      const { value, etag, revision, expires } = await client.increment(bucket, key, {
        by,
        ttlSeconds,
        ifMatch
      })
      await print({ bucket, key, value, etag, revision, expires }, () => `${value}\n`)
    })
}

function parseAmount(text: string): bigint {
  if (/^-?\d+$/.test(text)) return BigInt(text)
  throw new InvalidArgumentError('It must be a whole number.')
}
