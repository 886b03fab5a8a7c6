import { Option } from 'commander'
import { type DeletePrefixFlags, deleteByPrefix } from '../bulk/delete-by-prefix.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { usageExit } from '../common/exit.ts'
import { addWriteOptions, type ReadThenWriteOptions, readThenWrite } from './read-then-write.ts'

type DeleteFlags = ReadThenWriteOptions & DeletePrefixFlags

export function registerDelete(program: CliCommand): void {
  const prefix = new Option('--prefix <text>', 'delete all keys that start with this')
  const command = addCommand(program, 'delete', {
    summary: 'delete a key, or all keys with a prefix',
    details:
      'The command reads the key first and deletes exactly those versions. In an lww bucket, it fails if the key has a later value. With --blind or in a consistent bucket, it deletes all versions that exist at the time. With --prefix it asks first, and spares a key that is written after it has listed it. After a failure, run it again.',
    examples: [
      'delete users ada',
      'delete files --prefix ada/ --dry-run',
      'delete files --prefix ada/ --yes'
    ]
  })
    .argument('<bucket>', 'the bucket name')
    .argument('[key]', 'the key, any text')
    .addOption(prefix.conflicts(['ifMatch', 'context', 'blind']))
    .option(
      '--dry-run',
      'with --prefix: list the keys with their number and bytes, and delete nothing'
    )
    .option('-y, --yes', 'with --prefix: do not ask')
  addWriteOptions(command).clusterAction<DeleteFlags>((invocation, bucket, key?: string) => {
    const { prefix, dryRun } = invocation.options
    if (key === undefined && prefix !== undefined) return deleteByPrefix(invocation, bucket, prefix)
    if (key === undefined || prefix !== undefined) throw usageExit('give either a key or --prefix')
    if (dryRun) throw usageExit('--dry-run needs --prefix: nothing was deleted')
    return deleteKey(invocation, bucket, key)
  })
}

function deleteKey(
  write: Invocation<ReadThenWriteOptions>,
  bucket: string,
  key: string
): Promise<void> {
  const { blind, r, w, ifMatch } = write.options
  return readThenWrite(write, bucket, key, async (context) => {
    // A delete without a context would remove versions that were written after the read.
    if ((context ?? ifMatch) === undefined && !blind) {
      return { text: `there is no ${bucket}/${key}: nothing was deleted` }
    }
    const result = await write.client.delete(bucket, key, { context, r, w, ifMatch })
    return { result, text: `deleted ${bucket}/${key}` }
  })
}
