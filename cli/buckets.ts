import { type Command, Option } from 'commander'
import type { BucketProperties, NamedBucket } from '../client/index.ts'
import { addCommand, clusterAction, type Invocation } from './common/command.ts'
import { printable, showDuration, table } from './common/format.ts'
import { quorumOption, timeToLive } from './common/options.ts'
import type { Terminal } from './common/terminal.ts'

type BucketOptions = Partial<BucketProperties> & { readonly reset?: boolean }

export function registerBuckets(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'buckets', {
    summary: 'list the buckets with non-default properties',
    examples: ['buckets']
  })
  clusterAction(command, terminal, async ({ client, print }) => {
    const buckets = await client.buckets()
    await print({ buckets }, () => formatBuckets(buckets))
  })
}

export function registerBucket(program: Command, terminal: Terminal): void {
  const conflict = new Option('--conflict <mode>', 'keep all concurrent writes, or only the last')
  const command = addCommand(program, 'bucket', {
    summary: 'show or change the properties of a bucket',
    details: 'Properties that are not given keep their values. Buckets need not be created.',
    examples: ['bucket sessions', 'bucket sessions --conflict lww --ttl 1h']
  })
    .argument('<bucket>', 'the bucket name')
    .addOption(conflict.choices(['siblings', 'lww']))
    .option('--ttl <time>', 'time to live, such as 90s or 1h; 0 for never', timeToLive)
    .addOption(quorumOption('r', 'the read quorum'))
    .addOption(quorumOption('w', 'the write quorum'))
    .option('--reset', 'reset all properties to their defaults first')
  clusterAction(command, terminal, showOrChange)
}

async function showOrChange({ client, options, print }: Invocation<BucketOptions>, bucket: string) {
  const { conflict, ttl, r, w, reset } = options
  const given = Object.entries({ conflict, ttl, r, w }).filter(([, value]) => value !== undefined)
  let properties = reset ? null : await client.bucket(bucket)
  if (properties === null || given.length > 0) {
    properties = await client.setBucket(bucket, { ...properties, ...Object.fromEntries(given) })
  }
  const named = { bucket, ...properties }
  await print(named, () => formatBuckets([named]))
}

function formatBuckets(buckets: readonly NamedBucket[]): string {
  if (buckets.length === 0) return 'all buckets use the default properties\n'
  const rows = buckets.map(({ bucket, conflict, ttl, r, w }) => [
    printable(bucket),
    conflict,
    ttl === null ? 'never' : `after ${showDuration(ttl)}`,
    String(r ?? 'default'),
    String(w ?? 'default')
  ])
  return table(['bucket', 'conflict', 'values expire', 'r', 'w'], rows)
}
