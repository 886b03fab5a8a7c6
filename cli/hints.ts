import { roughDuration, showSize } from '../core/wording.ts'
import { addCommand, type CliCommand } from './common/command.ts'
import {
  askDataHolders,
  exitIfDegraded,
  repliesDocument,
  replyTable
} from './connection/data-holders.ts'

export function registerHints(program: CliCommand): void {
  addCommand(program, 'hints', {
    summary: 'show the hints: the writes that are queued for unreachable nodes',
    details: 'The exit code is 3 if a member is down.',
    examples: ['hints', 'hints --json']
  }).clusterAction(async (invocation) => {
    const replies = await askDataHolders(invocation, (member) => member.hints())
    const rows = replies.flatMap(({ member, answer }) =>
      (answer ?? []).map(({ target, count, bytes, oldestSeconds }) => {
        const age = oldestSeconds === null ? '-' : roughDuration(oldestSeconds)
        return [member.id, target, String(count), showSize(bytes), age]
      })
    )
    const head = ['kept by', 'for', 'hints', 'bytes', 'oldest']
    await invocation.print(
      repliesDocument(replies, 'hints'),
      (paint) =>
        replyTable(head, rows, replies, paint) || 'no hints: no node keeps writes for another\n'
    )
    exitIfDegraded(replies)
  })
}
