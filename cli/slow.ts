import { showSize } from '../core/wording.ts'
import { addCommand, type CliCommand } from './common/command.ts'
import { CliExit, exitCodes } from './common/exit.ts'
import { printable, showIsoTime, table } from './common/format.ts'

export function registerSlow(program: CliCommand): void {
  addCommand(program, 'slow', {
    summary: 'show the recent slow requests of all members',
    details:
      'A request is slow if it takes log.slowRequestMs or longer. Its size includes its response. The exit code is 3 if a member does not answer.',
    examples: ['slow', 'slow --json']
  }).clusterAction(async (invocation) => {
    const slow = await invocation.client.slowRequests()
    const head = [
      'ended',
      'node',
      'operation',
      'bucket',
      'token',
      'status',
      'size',
      'took',
      'waited for'
    ]
    const rows = slow.requests.map(
      ({ at, node, operation, buckets, token, status, bytes, durationMs, waitedFor }) =>
        [
          showIsoTime(at),
          node,
          operation,
          buckets,
          token,
          status,
          typeof bytes === 'number' ? showSize(bytes) : null,
          `${durationMs} ms`,
          waitedFor
        ].map((cell) => printable(String(cell ?? '')) || '-')
    )
    const missing = slow.missing.join(', ')
    await invocation.print(
      slow,
      (paint) =>
        (rows.length > 0 ? table(head, rows) : 'no recent request was slow\n') +
        (missing && `${paint('bad', printable(`no answer from ${missing}`))}\n`)
    )
    if (missing !== '') throw new CliExit(exitCodes.degraded)
  })
}
