import { setTimeout as sleep } from 'node:timers/promises'
import { AnnealClientError, type Compaction } from '../client/index.ts'
import { showSize } from '../core/wording.ts'
import { addCommand, type CliCommand } from './common/command.ts'
import { failedExit } from './common/exit.ts'
import { printable } from './common/format.ts'
import { pollJob } from './common/poll-job.ts'
import {
  askDataHolders,
  exitIfDegraded,
  type MemberReply,
  repliesDocument,
  replyTable
} from './connection/data-holders.ts'

const watchMs = 500

export function registerCompact(program: CliCommand): void {
  addCommand(program, 'compact', {
    summary: 'reclaim the disk space of deleted and overwritten rows now',
    details:
      'Every node rewrites all its tables, and the value files that have dead values, which slows its requests. Nodes also do this by themselves, more slowly, where much is dead. The exit code is 1 if a compaction fails, and 3 if a member is down.',
    examples: ['compact', 'compact --watch']
  })
    .option('--watch', 'show the progress until all nodes have finished')
    .clusterAction<{ readonly watch?: boolean }>(async (invocation) => {
      let replies = await askDataHolders(invocation, (member) => member.compact())
      let shown = ''
      while (invocation.options.watch && replies.some(isRunning)) {
        const parts = replies.flatMap(({ member, answer }) =>
          answer === null ? [] : `${printable(member.id)} ${Math.floor(answer.progress * 100)} %`
        )
        const line = `compacting: ${parts.join(', ')}\n`
        if (line !== shown && !invocation.options.json) invocation.terminal.err(line)
        shown = line
        await sleep(watchMs)
        replies = await Promise.all(replies.map(refresh))
      }
      await invocation.print(repliesDocument(replies, 'compaction'), (paint) => {
        const rows = replies.flatMap(({ member, answer }) => {
          if (answer === null) return []
          const { liveBytes, deadBytes, fileDeadBytes = 0 } = answer.storage
          return [
            [member.id, answer.state, showSize(liveBytes), showSize(deadBytes + fileDeadBytes)]
          ]
        })
        const advice = replies.some(isRunning)
          ? '`anneal compact --watch` shows the progress.\n'
          : ''
        return replyTable(['node', 'compaction', 'live', 'dead'], rows, replies, paint) + advice
      })
      for (const { member, answer } of replies) {
        if (answer?.state !== 'failed') continue
        throw failedExit(printable(`${member.id} did not finish: ${answer.reason}`))
      }
      exitIfDegraded(replies)
    })
}

function isRunning({ answer }: MemberReply<Compaction>): boolean {
  return answer?.state === 'running'
}

async function refresh(reply: MemberReply<Compaction>): Promise<MemberReply<Compaction>> {
  if (reply.failure !== null || !isRunning(reply)) return reply
  const { member, client } = reply
  const failed = (failure: string) => ({ member, answer: null, failure, isOutOfReach: false })
  try {
    const answer = await pollJob(() => client.compaction())
    if (answer.state !== 'none') return { ...reply, answer }
    return failed(`${member.id} has restarted, which ended its compaction`)
  } catch (thrown) {
    if (!(thrown instanceof AnnealClientError)) throw thrown
    return failed(`${member.id} does not answer: ${thrown.message}`)
  }
}
