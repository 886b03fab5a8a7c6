import { toHex } from '../../../core/bytes.ts'
import type { Deadline } from '../../../core/waiting.ts'
import { type AntiEntropyRequest, encodeResponse, fetchesRows, type Respond } from '../messages.ts'
import type { SessionPorts } from '../session-worker.ts'
import { ResponderSession } from './responder-session.ts'
import { ResponseCache, staleResponse } from './response-cache.ts'

export type ResponderReport = Readonly<ResponderSession['report']>

export type IncomingSessions = Pick<Responder, 'handle' | 'close' | 'inProgress'>

export interface ResponderOptions extends SessionPorts {
  readonly selfId: string
  /** The most peers that may have a session with this node at once. */
  readonly concurrency: number
  /** Called when a session opens. The function that it returns is called once, when the session is finished, replaced or idle. */
  readonly onOpen: () => (report: ResponderReport) => void
}

/** The node that sent a request, and the connection that it used. */
interface RequestOrigin {
  readonly nodeId: string
  readonly connection: object
}

interface Entry {
  readonly id: string
  readonly peer: string
  readonly session: ResponderSession
  readonly responses: ResponseCache
  readonly onEnd: ReturnType<ResponderOptions['onOpen']>
  idleTimer: Deadline | null
  /** Whether `onEnd` has been called. A finished session is reported at once, but stays to answer retries. */
  isReported: boolean
}

const idleTimeoutMs = 10_000
const endedIdsMax = 32

/** Serves the sessions that other nodes initiate, one for each peer at a time. */
export class Responder {
  readonly #options: ResponderOptions
  readonly #entries = new Map<string, Entry>()
  /** By peer, the latest sessions that a late message must not reopen. */
  readonly #endedIds = new Map<string, string[]>()

  constructor(options: ResponderOptions) {
    this.#options = options
  }

  get inProgress(): readonly ResponderReport[] {
    const open = [...this.#entries.values()].filter(({ isReported }) => !isReported)
    return open.map(({ session }) => session.report)
  }

  /** Calls `respond` exactly once. */
  handle(
    request: AntiEntropyRequest,
    { nodeId, connection }: RequestOrigin,
    respond: Respond
  ): void {
    const { number, step } = request
    const { selfId, concurrency } = this.#options
    const isOpen = this.#entries.get(nodeId)?.isReported === false
    if (!isOpen && this.inProgress.length >= concurrency) {
      const message = `${selfId} is already in sessions with ${concurrency} other nodes`
      return respond({ kind: 'failure', code: 'overloaded', message, details: '' })
    }
    const entry = this.#findOrOpen(nodeId, request)
    if (entry === null) return respond(staleResponse)
    const { session, responses } = entry
    entry.idleTimer?.cancel()
    // The initiator may reopen an idle session, so its id is not recorded as ended.
    entry.idleTimer = session.worker.deadline(() => this.#drop(entry), idleTimeoutMs)
    if (step.case === 'end') this.#end(entry)
    if (step.case === 'end' || step.case === 'keepAlive') return respond(encodeResponse({ step }))
    const attempt = { number, fetchesRows: fetchesRows(step), connection, respond }
    void responses.handle(attempt, async () => {
      const response = await session.execute(request)
      if (session.isFinished) this.#report(entry)
      return response
    })
  }

  /** Ends all sessions, because the node stops or its ring has changed. Peers can still start new ones. */
  close(): void {
    for (const entry of this.#entries.values()) this.#end(entry)
    this.#options.locks.dropReservations()
  }

  /** Returns the session of a request, which a first step may open. Null means that the request is stale. */
  #findOrOpen(peer: string, request: AntiEntropyRequest): Entry | null {
    const id = toHex(request.session)
    const current = this.#entries.get(peer)
    if (current?.id === id) return current
    const isFirstStep = request.step.case === 'open' || request.step.case === 'verify'
    if (!isFirstStep || this.#endedIds.get(peer)?.includes(id)) return null
    if (current !== undefined) this.#end(current)
    const session = new ResponderSession(this.#options, peer, Buffer.from(request.session))
    const responses = new ResponseCache(this.#options.clock)
    const onEnd = this.#options.onOpen()
    const entry = { id, peer, session, responses, onEnd, idleTimer: null, isReported: false }
    this.#entries.set(peer, entry)
    return entry
  }

  #end(entry: Entry): void {
    const ended = this.#endedIds.get(entry.peer) ?? []
    this.#endedIds.set(entry.peer, [...ended, entry.id].slice(-endedIdsMax))
    this.#drop(entry)
  }

  #drop(entry: Entry): void {
    entry.session.worker.stop()
    this.#options.locks.releaseAll(entry.session)
    this.#entries.delete(entry.peer)
    entry.responses.close()
    this.#report(entry)
  }

  #report(entry: Entry): void {
    if (entry.isReported) return
    entry.isReported = true
    entry.onEnd(entry.session.report)
  }
}
