import type { EndedSession } from './outgoing-sessions.ts'

export type RecentSession = Pick<EndedSession, 'run' | 'startedAtMs' | 'end' | 'counters'> & {
  readonly peer: string
  readonly dryRun: boolean
}

const keptMax = 5

/**
 * The last sessions that this node has initiated, the newest first. Those that found differences are kept apart, so that the
 * routine sessions of a healthy cluster do not displace them.
 */
export class RecentSessions {
  withDifferences: readonly RecentSession[] = []
  others: readonly RecentSession[] = []
  /** The descent of the first session in `withDifferences`. */
  descent: EndedSession['descent'] | null = null

  add({ run, request, startedAtMs, end, counters, descent }: EndedSession): void {
    if (request.catchesUp || end === 'busy') return
    const dryRun = request.dryRun === true
    const session = { run, peer: request.peer, dryRun, startedAtMs, end, counters }
    if (counters.differences === 0) this.others = [session, ...this.others].slice(0, keptMax)
    else {
      this.withDifferences = [session, ...this.withDifferences].slice(0, keptMax)
      this.descent = descent
    }
  }
}
