import type { Responder, ResponderReport } from '../anti-entropy/responder/responder.ts'
import type { Ledger } from './ledger.ts'

type Sessions = Pick<Responder, 'handle' | 'close' | 'inProgress' | 'isOpenWith' | 'sessions'>

export interface IncomingSessionsOptions {
  readonly selfId: string
  readonly concurrency: number
  readonly createResponder: (onEnd: (report: ResponderReport) => void) => Sessions
}

/** Limits the number of anti-entropy sessions that peers initiate with this node. */
export class IncomingSessions {
  readonly #options: IncomingSessionsOptions
  readonly #ledger: Ledger
  readonly #responder: Sessions
  /** By peer: `Ledger.lastMark` at the start of its session. */
  readonly #since = new Map<string, number>()

  constructor(
    options: IncomingSessionsOptions,
    ledger: Ledger,
    onEnd: (report: ResponderReport, since: number) => void
  ) {
    this.#options = options
    this.#ledger = ledger
    this.#responder = options.createResponder((report) => {
      const since = this.#since.get(report.peer) ?? 0
      // The peer's next session may replace this one within the same request.
      this.#since.set(report.peer, ledger.lastMark)
      onEnd(report, since)
    })
  }

  get inProgress(): readonly ResponderReport[] {
    return this.#responder.inProgress
  }

  readonly handle: Responder['handle'] = (request, origin, respond) => {
    const { concurrency, selfId } = this.#options
    if (!this.#responder.isOpenWith(origin.nodeId)) {
      if (this.#responder.sessions >= concurrency) {
        const message = `${selfId} is already in sessions with ${concurrency} other nodes`
        return respond({ kind: 'failure', code: 'overloaded', message, details: '' })
      }
      this.#since.set(origin.nodeId, this.#ledger.lastMark)
    }
    this.#responder.handle(request, origin, respond)
  }

  /** Ends the open sessions. Peers can still start new ones. */
  close(): void {
    this.#responder.close()
  }
}
