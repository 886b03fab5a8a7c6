import { InvalidArgumentError, Option } from 'commander'
import type { BucketProperties, Marked, NamedBucket } from '../client/index.ts'
import { amount, roughDuration, showCount, showSize } from '../core/wording.ts'
import { parseByteSize } from '../server/config/byte-size.ts'
import { addCommand, type CliCommand, type Invocation } from './common/command.ts'
import { printable, table } from './common/format.ts'
import { pointAdviceFor, quorumOption, timeToLive, wholeNumber } from './common/options.ts'
import { requireConfirmation } from './common/require-confirmation.ts'
import { noteMinority } from './data/note-minority.ts'

type BucketOptions = Partial<BucketProperties> & { readonly reset?: boolean }

const head = ['bucket', 'type', 'values expire', 'r', 'w', 'quota']

export function registerBuckets(program: CliCommand): void {
  addCommand(program, 'buckets', {
    summary: 'list the buckets, with their keys and properties',
    details:
      'The keys and their bytes come from counters, and are exact once the replicas are equal.',
    examples: ['buckets']
  }).clusterAction(async ({ client, print }) => {
    const buckets = await client.buckets()
    await print({ buckets }, () => {
      const rows = buckets.map((one) =>
        rowOf(one).toSpliced(1, 0, String(one.keys), showSize(one.bytes))
      )
      return rows.length === 0
        ? 'no bucket was found\n'
        : table(head.toSpliced(1, 0, 'keys', 'size'), rows)
    })
  })
}

export function registerBucket(program: CliCommand): void {
  const type = new Option(
    '--type <type>',
    'keep all concurrent writes, keep the last, merge documents, or order all writes of a key'
  )
  const command = addCommand(program, 'bucket', {
    summary: 'show or change the properties of a bucket, or drop it',
    details:
      'Properties that are not given keep their values. Buckets need not be created. Only a bucket without keys can get another type.',
    examples: ['bucket sessions', 'bucket sessions --type consistent --ttl 1h']
  })
    .argument('<bucket>', 'the bucket name')
    .addOption(type.choices(['siblings', 'lww', 'crdt', 'consistent']))
    .option('--ttl <time>', 'time to live, such as 90s or 1h; 0 for never', timeToLive)
    .addOption(quorumOption('r'))
    .addOption(quorumOption('w'))
    .option(
      '--max-keys <count>',
      'refuse all writes but deletes at this number of keys; none for no quota',
      keyQuota
    )
    .option(
      '--max-bytes <size>',
      'refuse all writes but deletes at this size, such as 10GiB; none for no quota',
      byteQuota
    )
    .option('--reset', 'reset ttl, r, w and the quotas to their defaults first')
  command.clusterAction(showOrChange)
  addCommand(command, 'drop', {
    summary: 'delete a bucket with all its keys and properties',
    details:
      'The command asks before it drops the bucket. The keys are gone at once, and the nodes free their space in the background. Only a backup can bring them back.',
    examples: ['bucket drop tenant-17', 'bucket drop tenant-17 --yes']
  })
    .argument('<bucket>', 'the bucket name')
    .option('-y, --yes', 'do not ask')
    .clusterAction<{ readonly yes?: boolean }>(
      async ({ client, options, terminal, print }, bucket) => {
        const name = `bucket ${printable(bucket)}`
        if (!options.yes)
          await requireConfirmation(
            terminal,
            `Drop ${name} with all its keys?`,
            `${name} was not dropped`
          )
        await client.dropBucket(bucket)
        await print({ bucket, dropped: true }, () => `dropped ${name}\n`)
      }
    )
}

async function showOrChange(
  { client, options, terminal, print }: Invocation<BucketOptions>,
  bucket: string
) {
  const { type, ttl, r, w, maxKeys, maxBytes, reset } = options
  const given = Object.entries({ type, ttl, r, w, maxKeys, maxBytes })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => [name, value === Infinity ? null : value])
  const unset = { ttl: null, r: null, w: null, maxKeys: null, maxBytes: null }
  const change = { ...(reset && unset), ...Object.fromEntries(given) }
  const properties: BucketProperties & Marked = await (reset || given.length > 0
    ? client.setBucket(bucket, change)
    : client.bucket(bucket))
  const named = { bucket, ...properties }
  noteMinority(terminal, 'properties', properties)
  await print(named, () => table(head, [rowOf(named)]))
}

/** Returns Infinity for `none`, because Commander does not pass null on. */
function keyQuota(text: string): number {
  return text === 'none' ? Infinity : wholeNumber(1, Number.MAX_SAFE_INTEGER)(text)
}

function byteQuota(text: string): number {
  const amount = text === 'none' ? Infinity : parseByteSize(text.replace(/^\d+$/, '$&B'))
  if (amount) return amount
  throw new InvalidArgumentError(
    `It takes a whole number above 0, a size such as 10GiB, or none.${pointAdviceFor(text)}`
  )
}

function rowOf({ bucket, type, ttl, r, w, maxKeys, maxBytes }: NamedBucket): string[] {
  const quotas = [maxKeys && amount(maxKeys, 'key'), maxBytes && showSize(maxBytes)].filter(Boolean)
  const expiry =
    ttl === null
      ? 'never'
      : `after ${roughDuration(ttl)}${ttl < 120 ? '' : ` (${showCount(ttl)} s)`}`
  return [
    printable(bucket),
    type,
    expiry,
    String(r ?? 'default'),
    String(w ?? 'default'),
    quotas.join(', ') || 'none'
  ]
}
