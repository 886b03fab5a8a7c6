import { addCommand, type CliCommand } from '../common/command.ts'
import { addWriteOptions, type ReadThenWriteOptions, readThenWrite } from './read-then-write.ts'

export function registerDelete(program: CliCommand): void {
  const command = addCommand(program, 'delete', {
    summary: 'delete a key',
    details:
      'The command reads the key first and deletes exactly those versions. With --blind or in a consistent bucket, it deletes all versions that exist at the time.',
    examples: ['delete users ada']
  })
  addWriteOptions(command.keyArguments()).clusterAction<ReadThenWriteOptions>(
    (write, bucket, key) => {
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
  )
}
