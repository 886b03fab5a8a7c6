import { toHex } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import type { Clock, TimerHandle, Timers } from '../../core/ports.ts'
import type { Failure, Reconciled, ReconcileRequest } from '../../server/peers/wire/frames.ts'
import type { WorkShare } from '../pacing/work-share.ts'
import { CallPerformer } from './session-worker.ts'
import type { Script } from './calls.ts'
import { defaultYoungMs } from './initiator.ts'
import { bringsRows, type Envelope, type Question, type Reply } from './messages.ts'
import type { PartitionLocks } from './partition-locks.ts'
import { decodeQuestion } from './question-codec.ts'
import type { RangeSide } from './range-side.ts'
import { encodeReply, goneReply, keptReply } from './reply-codec.ts'
import { RequestMemory } from './response-cache.ts'
import { ResponderSession } from './responder-session.ts'
import { ScriptMachine } from './script.ts'

export interface ResponderReport {
  readonly peer: string
  /** Partitions of which a proof was noted. */
  readonly proven: readonly number[]
  readonly rowsSent: number
  readonly rowsReceived: number
  readonly bytesSent: number
  readonly bytesReceived: number
}

export interface ResponderOptions {
  readonly side: RangeSide
  readonly locks: PartitionLocks
  readonly clock: Clock
  readonly timers: Timers
  readonly share: WorkShare
  readonly budget: (bytes: number, peer: string, isWanted: () => boolean) => Promise<void>
  readonly youngMs?: number
  /** Told once for each session that a peer began, when it is over, superseded, or silent for too long. */
  readonly onEnd: (report: ResponderReport) => void
}

/** Who asks, and by which of its connections. */
export interface Asker {
  readonly nodeId: string
  readonly connection: object
}

type Respond = (response: Reconciled | Failure) => void

const idleMs = 10_000
/** A question is answered within this, with nothing while repair pauses here, so that the peer need not give up. */
const budgetWaitMs = 4000
/** Sessions of one peer that are over, and whose late messages must not begin them anew. */
const endedMax = 32

interface PeerSession {
  readonly id: string
  readonly session: ResponderSession
  readonly performer: CallPerformer
  readonly memory: RequestMemory
  idle: TimerHandle
  reported: boolean
}

/**
 * Answers the exchanges that other nodes begin, one of each peer at a time: the thin shell around ResponderSession.
 * A request that comes again is answered with the same answer; a session that falls silent gives its partitions back.
 */
export class Responder {
  readonly #options: ResponderOptions
  readonly #sessions = new Map<string, PeerSession>()
  readonly #ended = new Map<string, string[]>()

  constructor(options: ResponderOptions) {
    this.#options = options
  }

  /** Errors: DecodeError for a question that cannot be read. Everything else is told by `respond`, once. */
  handle(request: ReconcileRequest, asker: Asker, respond: Respond): void {
    const { nodeId: peer, connection } = asker
    const asked = decodeQuestion(request.payload)
    const { kind } = asked.question
    const session = this.#sessionFor(
      toHex(request.session),
      peer,
      kind === 'open' || kind === 'verify'
    )
    if (session === null) return respond(reconciled(goneReply))
    this.#touch(session, peer)
    if (request.number === 0) return this.#notice(session, peer, kind === 'bye', respond)
    const nowMs = this.#options.clock.monotonic()
    const known = session.memory.recall(request.number)
    if (known.kind === 'answered') {
      // On a narrow line a second copy would keep everything else waiting, the next question's rows too.
      const isOnItsWay = known.connection === connection && nowMs < known.arrivesByMs
      if (isOnItsWay && bringsRows(asked.question)) return respond(reconciled(keptReply))
      session.memory.sentAgain(request.number, connection, nowMs)
      return respond(reconciled(known.answer))
    }
    if (known.kind === 'forgotten') return respond(reconciled(goneReply))
    if (known.kind === 'running') {
      known.waiting.push({ respond, connection })
      return
    }
    session.memory.begin(request.number, { respond, connection })
    const script = session.session.answer(asked.question, asked)
    this.#run(session, peer, { number: request.number, question: asked.question }, script)
  }

  /** Ends everything: this node is stopping, or goes by another ring now. */
  close(): void {
    for (const [peer, session] of this.#sessions) this.#end(peer, session, true)
  }

  get sessions(): number {
    return this.inProgress.length
  }

  /** What those that are not over have done so far. */
  get inProgress(): readonly ResponderReport[] {
    return [...this.#sessions].flatMap(([peer, { session, reported }]) =>
      reported ? [] : [reportOf(peer, session)]
    )
  }

  /** Whether the peer has a session that is not over. */
  isOpenWith(peer: string): boolean {
    return this.#sessions.get(peer)?.reported === false
  }

  #sessionFor(id: string, peer: string, opens: boolean): PeerSession | null {
    const current = this.#sessions.get(peer)
    if (current?.id === id) return current
    if (!opens || this.#ended.get(peer)?.includes(id) === true) return null
    if (current !== undefined) this.#end(peer, current, true)
    const { side, locks, clock, timers, share, budget, youngMs = defaultYoungMs } = this.#options
    const performer = new CallPerformer({
      side,
      peer,
      clock,
      timers,
      share,
      budget: (bytes, isWanted) => budget(bytes, peer, isWanted),
      budgetWaitMs,
      ask: () => Promise.reject(new AnnealError('internal', 'a responder asks nothing'))
    })
    const options = { id: Buffer.from(id, 'hex'), peer, side, locks, youngMs }
    const session = new ResponderSession(options)
    const memory = new RequestMemory()
    const idle = timers.set(() => {}, idleMs)
    const created = { id, session, performer, memory, idle, reported: false }
    this.#sessions.set(peer, created)
    return created
  }

  #touch(session: PeerSession, peer: string): void {
    const { timers } = this.#options
    timers.clear(session.idle)
    // A session that merely fell silent may be taken up again from its roots, hence it is not among the ended.
    session.idle = timers.set(() => this.#end(peer, session, false), idleMs)
  }

  #notice(session: PeerSession, peer: string, isBye: boolean, respond: Respond): void {
    if (isBye) this.#end(peer, session, true)
    respond(reconciled(keptReply))
  }

  #run(
    session: PeerSession,
    peer: string,
    { number, question }: { readonly number: number; readonly question: Question },
    script: Script<{ reply: Reply } & Envelope>
  ): void {
    const machine = new ScriptMachine(script)
    const driven = {
      start: () => machine.start(),
      step: machine.resume.bind(machine),
      isOver: () => machine.ending !== null
    }
    session.performer.drive(driven, () => {
      const { ending } = machine
      if (ending === null) return
      if (ending.kind === 'returned') {
        const answer = encodeReply(ending.value.reply, ending.value)
        const nowMs = this.#options.clock.monotonic()
        const waiting = session.memory.answer(number, answer, nowMs)
        const last = waiting.at(-1)
        for (const asker of waiting) {
          const isCopy = asker !== last && bringsRows(question)
          asker.respond(reconciled(isCopy ? keptReply : answer))
        }
      } else {
        const { code, message } = AnnealError.from(ending.error)
        const failure = { kind: 'failure', code, message, details: '' } as const
        for (const { respond } of session.memory.fail(number)) respond(failure)
      }
      const { isOver, proven } = session.session
      // A bye that comes again finds no session, which tells the peer as much.
      if (question.kind === 'bye') this.#end(peer, session, true)
      else if (isOver && proven.length > 0) this.#report(peer, session)
    })
  }

  #end(peer: string, session: PeerSession, forGood: boolean): void {
    const { timers, locks } = this.#options
    timers.clear(session.idle)
    session.performer.stop()
    locks.releaseAll(session.session)
    if (this.#sessions.get(peer) === session) this.#sessions.delete(peer)
    for (const { respond } of session.memory.abandon()) respond(reconciled(goneReply))
    this.#report(peer, session)
    if (!forGood) return
    const ended = this.#ended.get(peer) ?? []
    this.#ended.set(peer, [...ended, session.id].slice(-endedMax))
  }

  #report(peer: string, session: PeerSession): void {
    if (session.reported) return
    session.reported = true
    this.#options.onEnd(reportOf(peer, session.session))
  }
}

function reportOf(peer: string, session: ResponderSession): ResponderReport {
  const { proven, rowsSent, rowsReceived, bytesSent, bytesReceived } = session
  return { peer, proven, rowsSent, rowsReceived, bytesSent, bytesReceived }
}

function reconciled(payload: Buffer): Reconciled {
  return { kind: 'reconciled', payload }
}
