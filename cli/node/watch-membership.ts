import { setTimeout as sleep } from 'node:timers/promises'
import type { MembershipStatus } from '../../client/index.ts'
import { withRetries } from '../bulk/retry.ts'
import type { Invocation } from '../common/command.ts'
import { joinLines, printable } from '../common/format.ts'
import { showChangeProgress, showWaits } from './wording.ts'

/** The pause between polls doubles from the first value to the second. */
const pauseMs = { first: 100, max: 1000 }
/** How long the watch waits for a node that does not answer. This is long enough for a restart. */
const outageMsMax = 60_000
const logIntervalMs = 5000
/** The most lines that are redrawn. The cursor cannot return to lines that have scrolled off the screen. */
const redrawnLinesMax = 12

type Show = (lines: readonly string[], topic?: string) => void

/** Polls the membership and shows the progress of its change until `isOver`. Returns the last status. */
export async function watchMembership(
  invocation: Invocation,
  first: MembershipStatus,
  isOver: (membership: MembershipStatus) => boolean
): Promise<MembershipStatus> {
  const show = progressDisplay(invocation)
  let membership = first
  try {
    for (let ms = pauseMs.first; !isOver(membership); ms = Math.min(2 * ms, pauseMs.max)) {
      const { change } = membership
      if (change !== null) show([showChangeProgress(change), ...showWaits(change)], change.phase)
      await sleep(ms)
      const latest = await readMembership(invocation, ({ message }) =>
        show([`${printable(message)}; retrying`], 'outage')
      )
      // After a failover, the answer may come from a node that has not heard of the change yet.
      if (latest.layout >= membership.layout) membership = latest
    }
    return membership
  } finally {
    show([])
  }
}

/** Reads the membership, and retries while the node does not answer. */
export function readMembership(
  { client }: Invocation,
  onOutage?: (error: Error) => void
): Promise<MembershipStatus> {
  return withRetries(() => client.membership(), outageMsMax, onOutage)
}

/**
 * Returns a function that shows the lines of progress. On a terminal, it redraws them. Otherwise it writes them to
 * stderr, so that stdout has only the result. A new topic, such as a new phase, is written at once, and other updates
 * at intervals.
 */
function progressDisplay({ terminal, isRedrawn }: Invocation): Show {
  let shown: readonly string[] = []
  let logged = { topic: '', atMs: 0 }
  const redraw: Show = (lines) => {
    const erase = '\u001b[A\u001b[K'.repeat(shown.length)
    shown = lines.slice(0, redrawnLinesMax)
    void terminal.out(erase + joinLines(shown.map((line) => line.slice(0, terminal.columns - 1))))
  }
  const append: Show = (lines, topic = '') => {
    const isDue = topic !== logged.topic || performance.now() - logged.atMs >= logIntervalMs
    if (!isDue || lines.join() === shown.join()) return
    for (const line of lines) terminal.err(`${line}\n`)
    shown = lines
    logged = { topic, atMs: performance.now() }
  }
  return isRedrawn ? redraw : append
}
