import { type Command, Option } from 'commander'
import type { AnnealClient, BucketProperties, NamedBucket, Quorum } from '../client/index.ts'
import { printable, showDuration, table } from './common/format.ts'
import {
  addClusterOptions,
  addExamples,
  type ClusterOptions,
  connect,
  quorumOption,
  timeToLive
} from './common/options.ts'
import { json, type Terminal } from './common/terminal.ts'

/** `anneal buckets`: those that have properties of their own. */
export function registerBuckets(program: Command, terminal: Terminal): void {
  const command = program
    .command('buckets')
    .summary('the buckets that have properties of their own')
    .description(
      'List the buckets that have properties of their own. All others go by the defaults.'
    )
    .action(async (options: ClusterOptions) => {
      const buckets = await connect(options, terminal).buckets()
      await terminal.out(options.json === true ? json({ buckets }) : screen(buckets))
    })
  addClusterOptions(command)
  addExamples(command, 'anneal buckets')
}

interface BucketOptions extends ClusterOptions {
  readonly conflict?: BucketProperties['conflict']
  readonly ttl?: number
  readonly r?: Quorum
  readonly w?: Quorum
  readonly reset?: boolean
}

/** `anneal bucket`: shows the properties of one bucket, and changes those that are given. */
export function registerBucket(program: Command, terminal: Terminal): void {
  const command = program
    .command('bucket')
    .summary('show or change the properties of a bucket')
    .description(
      'Show the properties of a bucket. Those that are given are changed first, and the others stay.'
    )
    .argument('<bucket>', 'a name; buckets need not be made first')
    .addOption(
      new Option(
        '--conflict <mode>',
        'what becomes of writes that had not seen each other: all are kept, or only the last one'
      ).choices(['siblings', 'lww'])
    )
    .option('--ttl <time>', 'when values expire, such as 90s or 1h; 0: never', timeToLive)
    .addOption(quorumOption('r', 'replicas that must answer a read'))
    .addOption(quorumOption('w', 'replicas that must have stored a write'))
    .option('--reset', 'take all properties back to the defaults first')
    .action(async (bucket: string, options: BucketOptions) => {
      const properties = await changed(connect(options, terminal), bucket, options)
      const shown = { bucket, ...properties }
      await terminal.out(options.json === true ? json(shown) : screen([shown]))
    })
  addClusterOptions(command)
  addExamples(command, 'anneal bucket sessions', 'anneal bucket sessions --conflict lww --ttl 1h')
}

async function changed(
  client: AnnealClient,
  bucket: string,
  { conflict, ttl, r, w, reset }: BucketOptions
): Promise<BucketProperties> {
  const given = Object.entries({ conflict, ttl, r, w }).filter(([, value]) => value !== undefined)
  if (given.length === 0 && reset !== true) return client.bucket(bucket)
  const before = reset === true ? {} : await client.bucket(bucket)
  return client.setBucket(bucket, { ...before, ...Object.fromEntries(given) })
}

function screen(buckets: readonly NamedBucket[]): string {
  if (buckets.length === 0) return 'no bucket has properties of its own\n'
  const rows = buckets.map(({ bucket, conflict, ttl, r, w }) => [
    printable(bucket),
    conflict,
    ttl === null ? 'never' : `after ${showDuration(ttl)}`,
    String(r ?? 'default'),
    String(w ?? 'default')
  ])
  return table(['bucket', 'conflict', 'values expire', 'r', 'w'], rows)
}
