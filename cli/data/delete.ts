import type { Command } from 'commander'
import { addCommand, addKeyArguments, clusterAction, type Invocation } from '../common/command.ts'
import type { Terminal } from '../common/terminal.ts'
import { addWriteOptions, type ReadThenWriteOptions, readThenWrite } from './read-then-write.ts'

export function registerDelete(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'delete', {
    summary: 'delete a key',
    details:
      'The command reads the key first and deletes exactly those versions. With --blind or in a consistent bucket, it deletes all versions that exist at the time.',
    examples: ['delete users ada']
  })
  clusterAction(addWriteOptions(addKeyArguments(command)), terminal, deleteKey)
}

function deleteKey(
  write: Invocation<ReadThenWriteOptions>,
  bucket: string,
  key: string
): Promise<void> {
  const { blind, w, ifMatch } = write.options
  return readThenWrite(write, bucket, key, async (context) => {
    // A delete without a context would remove versions that were written after the read.
    if ((context ?? ifMatch) === undefined && !blind) {
      return { text: `there is no ${bucket}/${key}: nothing was deleted` }
    }
    const result = await write.client.delete(bucket, key, { context, w, ifMatch })
    return { result, text: `deleted ${bucket}/${key}` }
  })
}
