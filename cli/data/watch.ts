import type { WatchEvent, WatchOptions } from '../../client/index.ts'
import { addCommand, type CliCommand } from '../common/command.ts'
import { printableJson } from '../common/format.ts'
import { notify, type Terminal, tabbedLine } from '../common/terminal.ts'
import { valueDocument } from './value-document.ts'

export function registerWatch(program: CliCommand): void {
  addCommand(program, 'watch', {
    summary: 'print the keys of a bucket, then their changes',
    details:
      'The command runs until it is interrupted, and continues on another node if its node fails. With --json it prints one object per line, with the cursor for --since.',
    examples: ['watch users', 'watch orders --prefix ada/ --no-initial --values']
  })
    .argument('<bucket>', 'the bucket name')
    .option('--prefix <text>', 'only keys that start with this')
    .option('--values', 'print the values too')
    .option('--no-initial', 'leave out the keys that are present at the start')
    .option('--since <cursor>', 'continue after the event with this cursor')
    .clusterAction<WatchOptions>(async ({ client, options, terminal }, bucket) => {
      const { prefix, values, initial, since } = options
      const onRetry = (error: Error, hasConnected: boolean) => {
        // A wrong address must fail like any other command.
        if (!hasConnected) throw error
        notify(terminal, `${error.message}; reconnecting`)
      }
      for await (const event of client.watch(bucket, { prefix, values, initial, since, onRetry })) {
        await terminal.out(
          `${options.json ? printableJson(JSON.stringify(documentOf(event))) : lineOf(terminal, event)}\n`
        )
        if (terminal.isOutClosed()) break
      }
    })
}

function lineOf(terminal: Terminal, event: WatchEvent): string {
  if (event.type === 'synced') return event.type
  const values = event.type === 'put' ? event.siblings.map(({ value }) => textOf(value)) : []
  return tabbedLine(terminal, [event.type, event.key, ...values])
}

function textOf(value: Uint8Array): string {
  const text = Buffer.from(value).toString()
  return text.includes('\ufffd') ? '(binary)' : text
}

function documentOf(event: WatchEvent): object {
  if (event.type !== 'put') return event
  const { siblings, context, ...fields } = event
  if (siblings.length === 0) return fields
  const values = siblings.map(valueDocument)
  return { ...fields, context, ...(values.length === 1 ? values[0] : { siblings: values }) }
}
