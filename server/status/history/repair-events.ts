import { amount, names, repairName, showSize } from '../../../core/wording.ts'
import type { SessionCounters } from '../../../repair/anti-entropy/session-outcome.ts'
import type { EndedSession } from '../../../repair/schedule/outgoing-sessions.ts'
import type { RunStatus } from '../../../repair/schedule/repair-run.ts'
import { kindOfRun, trafficOf } from '../collect/own-repairs.ts'
import type { History } from './history.ts'

interface RepairListeners {
  readonly onRun: (run: RunStatus) => void
  readonly onSessionEnd: (session: EndedSession) => void
}

/** Returns listeners that record the requested repairs, and the background sessions that have shipped rows. */
export function repairEvents(selfId: string, history: History): RepairListeners {
  return {
    onRun(run: RunStatus): void {
      const { id, state, counters, reason, skipped, startedAtMs: startedMs } = run
      const missed = skipped.length > 0 ? `not reached: ${names(skipped)}` : ''
      const outcome = state === 'done' && skipped.length > 0 ? 'incomplete' : state
      const detail = outcome === 'running' ? '' : describe(counters, reason ?? '', missed)
      const subject = `${repairName(kindOfRun(run))} on ${selfId}`
      history.record({ kind: 'repair', id, subject, outcome, detail, startedMs })
    },
    onSessionEnd({ run, request, counters, end, reason, startedAtMs }: EndedSession): void {
      if (run !== null || trafficOf(counters).rows <= counters.refused) return
      history.record({
        kind: 'background',
        subject: `background repair on ${selfId} with ${request.peer}`,
        outcome: end === 'busy' ? 'failed' : end,
        detail: describe(counters, reason),
        startedMs: startedAtMs
      })
    }
  }
}

function describe(counters: SessionCounters, ...remarks: readonly string[]): string {
  const { differences, rows, bytes } = trafficOf(counters)
  const shipped = rows === 0 ? '' : `, ${amount(rows, 'row')} shipped (${showSize(bytes)})`
  return [amount(differences, 'difference') + shipped, ...remarks].filter(Boolean).join('; ')
}
