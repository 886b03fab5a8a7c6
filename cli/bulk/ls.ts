import type { ListOptions } from '../../client/index.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { joinLines, printable } from '../common/format.ts'
import { quorumOption, wholeNumber } from '../common/options.ts'
import { notify, showJson } from '../common/terminal.ts'
import { pagesOfKeys } from './retry.ts'

const pageKeysMax = 5000

export function registerLs(program: CliCommand): void {
  addCommand(program, 'ls', {
    summary: 'list the keys of a bucket',
    details:
      'The keys are sorted in byte order. --start and --end keep their meaning with --reverse.',
    examples: [
      'ls users',
      'ls orders --prefix ada/ --reverse --limit 20',
      'ls users --start a --end n'
    ]
  })
    .argument('<bucket>', 'the bucket name')
    .option('--prefix <text>', 'only keys that start with this')
    .option('--start <key>', 'only keys from this one on')
    .option('--end <key>', 'only keys before this one')
    .option('--reverse', 'begin with the greatest key')
    .option('--limit <count>', 'at most this many keys', wholeNumber(1, 1e9))
    .addOption(quorumOption('r'))
    .clusterAction(list)
}

async function list({ client, options, terminal }: Invocation<ListOptions>, bucket: string) {
  const { prefix, start, end, reverse, r, limit = Infinity } = options
  // A document is printed only when it is complete.
  const pages: (readonly string[])[] = []
  let found = 0
  // One key beyond the limit shows whether there are more.
  for await (const { keys: page } of pagesOfKeys(client, bucket, {
    prefix,
    start,
    end,
    reverse,
    r,
    limit: Math.min(limit + 1, pageKeysMax)
  })) {
    const keys = page.slice(0, limit - found)
    found += page.length
    if (options.json) pages.push(keys)
    else await terminal.out(joinLines(keys.map(printable)))
    if (found > limit || terminal.isOutClosed()) break
  }
  const more = found > limit
  if (options.json) return terminal.out(showJson({ bucket, keys: pages.flat(), more }))
  if (more) notify(terminal, `there are more keys than --limit ${limit}`)
  const which =
    (prefix ? ` that start with ${prefix}` : '') + (start || end ? ' in that range' : '')
  if (found === 0) notify(terminal, `${bucket} has no keys${which}`)
}
