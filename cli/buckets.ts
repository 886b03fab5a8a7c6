import { type Command, Option } from 'commander'
import { AnnealClientError, type BucketProperties, type NamedBucket } from '../client/index.ts'
import { addCommand, clusterAction, type Invocation } from './common/command.ts'
import { printable, showDuration, table } from './common/format.ts'
import { quorumOption, timeToLive } from './common/options.ts'
import type { Terminal } from './common/terminal.ts'

type BucketOptions = Partial<BucketProperties> & { readonly reset?: boolean }

const defaults: BucketProperties = { type: 'siblings', ttl: null, r: null, w: null }
const head = ['bucket', 'type', 'values expire', 'r', 'w']

export function registerBuckets(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'buckets', {
    summary: 'list the buckets, with their keys and properties',
    details:
      'Counting needs a scan. With more than 40,000 rows on a node, the counts are estimates and small buckets may be missing.',
    examples: ['buckets']
  })
  clusterAction(command, terminal, list)
}

async function list({ client, terminal, print }: Invocation): Promise<void> {
  const configured = new Map((await client.buckets()).map((each) => [each.bucket, each]))
  const census = await client.countBuckets().catch((thrown: unknown) => {
    if (!(thrown instanceof AnnealClientError)) throw thrown
    const reason = printable(thrown.message)
    terminal.err(
      `anneal: only the buckets with properties are listed, because the keys cannot be counted: ${reason}\n`
    )
    return null
  })
  const counts = new Map(census?.buckets.map(({ bucket, keys }) => [bucket, keys]))
  const isComplete = census?.isComplete === true
  const buckets = [...new Set([...configured.keys(), ...counts.keys()])].sort().map((bucket) => ({
    ...(configured.get(bucket) ?? { bucket, ...defaults }),
    keys: counts.get(bucket) ?? (isComplete ? 0 : null)
  }))
  await print({ buckets, isComplete }, () => {
    const rows = buckets.map(({ keys, ...named }) =>
      rowOf(named).toSpliced(1, 0, keys === null ? '-' : `${isComplete ? '' : 'about '}${keys}`)
    )
    return rows.length === 0 ? 'no bucket was found\n' : table(head.toSpliced(1, 0, 'keys'), rows)
  })
}

export function registerBucket(program: Command, terminal: Terminal): void {
  const type = new Option('--type <mode>', 'keep all concurrent writes, or only the last')
  const command = addCommand(program, 'bucket', {
    summary: 'show or change the properties of a bucket',
    details: 'Properties that are not given keep their values. Buckets need not be created.',
    examples: ['bucket sessions', 'bucket sessions --type lww --ttl 1h']
  })
    .argument('<bucket>', 'the bucket name')
    .addOption(type.choices(['siblings', 'lww']))
    .option('--ttl <time>', 'time to live, such as 90s or 1h; 0 for never', timeToLive)
    .addOption(quorumOption('r', 'the read quorum'))
    .addOption(quorumOption('w', 'the write quorum'))
    .option('--reset', 'reset all properties to their defaults first')
  clusterAction(command, terminal, showOrChange)
}

async function showOrChange({ client, options, print }: Invocation<BucketOptions>, bucket: string) {
  const { type, ttl, r, w, reset } = options
  const given = Object.entries({ type, ttl, r, w }).filter(([, value]) => value !== undefined)
  let properties = reset ? null : await client.bucket(bucket)
  if (properties === null || given.length > 0) {
    properties = await client.setBucket(bucket, { ...properties, ...Object.fromEntries(given) })
  }
  const named = { bucket, ...properties }
  await print(named, () => table(head, [rowOf(named)]))
}

function rowOf({ bucket, type, ttl, r, w }: NamedBucket): string[] {
  const expiry = ttl === null ? 'never' : `after ${showDuration(ttl)}`
  return [printable(bucket), type, expiry, String(r ?? 'default'), String(w ?? 'default')]
}
