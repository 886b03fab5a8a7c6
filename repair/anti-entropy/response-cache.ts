import { peerBytesPerMsMin } from '../../core/limits.ts'
import type { Failure, Reconciled } from '../../server/peers/wire/frames.ts'
import { laneCount } from './tree-descent.ts'

/** One that waits for an answer. */
interface Waiting {
  readonly respond: (response: Reconciled | Failure) => void
  readonly connection: object
}

export type Recalled =
  | { readonly kind: 'new' }
  | { readonly kind: 'running'; readonly waiting: Waiting[] }
  | ({ readonly kind: 'answered' } & Answered)
  /** So long ago that nobody waits for it any more. */
  | { readonly kind: 'forgotten' }

interface Answered {
  readonly answer: Buffer
  /** By which it was sent last: it was lost if that broke. */
  readonly connection: object | null
  /** Monotonic; what has not arrived by then was lost as well. */
  readonly arrivesByMs: number
}

const answersMax = 16
const answerBytesMax = 8 * 1024 * 1024
/** The newest answers, which may be on their way just now, are kept whatever they take. */
const answersMin = laneCount
/** Numbers that were passed over, at the most: far more than a peer asks side by side. */
const openMax = 256

/**
 * What was made of the requests of one session, by their numbers: each is carried out once, however often it comes, and
 * its last few answers are kept for those that were lost.
 */
export class RequestMemory {
  readonly #running = new Map<number, Waiting[]>()
  /** In the order in which they were answered. */
  readonly #answers = new Map<number, Answered>()
  #bytes = 0
  #highest = 0
  /** Numbers below the highest that did not arrive yet, since others overtook them, or that failed. */
  readonly #open = new Set<number>()

  recall(number: number): Recalled {
    const waiting = this.#running.get(number)
    if (waiting !== undefined) return { kind: 'running', waiting }
    const answered = this.#answers.get(number)
    if (answered !== undefined) return { kind: 'answered', ...answered }
    const isNew = number > this.#highest || this.#open.has(number)
    return { kind: isNew ? 'new' : 'forgotten' }
  }

  begin(number: number, first: Waiting): void {
    this.#running.set(number, [first])
    this.#open.delete(number)
    for (let n = Math.max(this.#highest + 1, number - openMax); n < number; n++) this.#leaveOpen(n)
    this.#highest = Math.max(this.#highest, number)
  }

  /** Says who is to be told; who asked last does it by the connection that there is now. */
  answer(number: number, answer: Buffer, nowMs: number): readonly Waiting[] {
    const connection = this.#running.get(number)?.at(-1)?.connection ?? null
    this.#answers.set(number, { answer, connection, arrivesByMs: arrivalOf(answer, nowMs) })
    this.#bytes += answer.length
    for (const [oldest, { answer: kept }] of this.#answers) {
      const { size } = this.#answers
      if (size <= answersMin || (size <= answersMax && this.#bytes <= answerBytesMax)) break
      this.#answers.delete(oldest)
      this.#bytes -= kept.length
    }
    return this.#end(number)
  }

  sentAgain(number: number, connection: object, nowMs: number): void {
    const answer = this.#answers.get(number)?.answer
    if (answer === undefined) return
    this.#answers.set(number, { answer, connection, arrivesByMs: arrivalOf(answer, nowMs) })
  }

  /** It is carried out anew when it comes again. Says who is to be told. */
  fail(number: number): readonly Waiting[] {
    this.#leaveOpen(number)
    return this.#end(number)
  }

  /** Says who still waits for anything. */
  abandon(): readonly Waiting[] {
    const waiting = [...this.#running.values()].flat()
    this.#running.clear()
    return waiting
  }

  #end(number: number): readonly Waiting[] {
    const waiting = this.#running.get(number) ?? []
    this.#running.delete(number)
    return waiting
  }

  #leaveOpen(number: number): void {
    this.#open.add(number)
    for (const oldest of this.#open) {
      if (this.#open.size <= openMax) return
      this.#open.delete(oldest)
    }
  }
}

function arrivalOf({ length }: Buffer, sentMs: number): number {
  return sentMs + length / peerBytesPerMsMin
}
