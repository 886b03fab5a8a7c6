import { setTimeout } from 'node:timers/promises'
import type { AnnealClient, RepairRunStatus } from '../client/index.ts'
import { CliExit, exitCodes } from './common/exit.ts'
import { printable } from './common/format.ts'
import type { Terminal } from './common/terminal.ts'
import { progressBar, progressLine, RepairProgress } from './repair/progress.ts'

const pollMs = 200

/** How progress is shown: rewritten on one line of a terminal, as lines on stderr, or not at all. */
export type ProgressStyle = 'bar' | 'lines' | 'none'

/**
 * Asks for a repair that was just begun until it is over, and shows how far it is. Ctrl-C ends the watching and not the
 * repair; `cancelling` is the command that would.
 *
 * Errors: CliExit after Ctrl-C; AnnealClientError where the node cannot be asked any more.
 */
export async function watchRepair(
  client: AnnealClient,
  id: string,
  terminal: Terminal,
  { style, cancelling }: { readonly style: ProgressStyle; readonly cancelling: string }
): Promise<RepairRunStatus> {
  const interruption = new AbortController()
  const interrupt = () => interruption.abort()
  process.once('SIGINT', interrupt)
  try {
    return await follow(client, id, {
      terminal,
      style,
      cancelling,
      signal: interruption.signal
    })
  } finally {
    process.removeListener('SIGINT', interrupt)
  }
}

interface Following {
  readonly terminal: Terminal
  readonly style: ProgressStyle
  readonly cancelling: string
  readonly signal: AbortSignal
}

async function follow(
  client: AnnealClient,
  id: string,
  { terminal, style, cancelling, signal }: Following
): Promise<RepairRunStatus> {
  const progress = new RepairProgress(performance.now())
  for (let poll = 0; ; poll++) {
    const run = await client.repairRun(id)
    const now = progress.observe(run, performance.now())
    const isOver = run.state !== 'running'
    if (style === 'bar') {
      const bar = isOver ? '' : printable(progressBar(run, now, terminal.columns))
      await terminal.out(`\r\u001b[K${bar}`)
    } else if (style === 'lines' && (isOver || poll % 5 === 0)) {
      terminal.err(`${printable(progressLine(run, now))}\n`)
    }
    if (isOver) return run
    await setTimeout(pollMs, undefined, { signal }).catch(() => {})
    if (signal.aborted) {
      if (style === 'bar') await terminal.out('\n')
      throw new CliExit(exitCodes.failed, `the repair goes on; \`${cancelling}\` stops it`)
    }
  }
}
