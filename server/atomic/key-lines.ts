import { type Deadlines, tooLate, withTimeLimit } from '../../core/waiting.ts'
import type { RequestRecord } from '../process/request-record.ts'

/** One call of a node holds the lock, and the next one already waits at the key's proposer. */
const runningMax = 2

interface Waiter {
  readonly request: RequestRecord
  readonly turn: PromiseWithResolvers<'turn' | 'abandoned'>
}

interface Line {
  running: number
  /** The oldest first. */
  readonly waiting: Waiter[]
}

/**
 * Lets a node's atomic writes take turns on their keys, before they lock anything. A call that waits at a proposer has already
 * locked and released its other keys, and is tried again after each release. A long line there costs more than the commits,
 * and the proposer cannot see that a client has left.
 */
export class KeyLines {
  readonly #deadlines: Deadlines
  /** By the id of the key. */
  readonly #lines = new Map<string, Line>()

  constructor(deadlines: Deadlines) {
    this.#deadlines = deadlines
  }

  /**
   * Takes a turn on a key. A call takes its keys in their order, so there is no deadlock. It has no turn if half of its timeout
   * passes first, or if its client leaves. Otherwise it must call `leave`.
   */
  enter(keyId: string, request: RequestRecord): true | Promise<boolean> {
    const line = this.#lines.getOrInsertComputed(keyId, () => ({ running: 0, waiting: [] }))
    if (line.running === runningMax) return this.#wait(line, request)
    line.running++
    return true
  }

  leave(keyId: string): void {
    const line = this.#lines.get(keyId)
    if (line !== undefined && !passTurn(line) && --line.running === 0) this.#lines.delete(keyId)
  }

  async #wait({ waiting }: Line, request: RequestRecord): Promise<boolean> {
    const waiter: Waiter = { request, turn: Promise.withResolvers() }
    waiting.push(waiter)
    const { promise } = waiter.turn
    const { leftMs, timeoutMs } = request.deadline
    const outcome = await withTimeLimit(
      this.#deadlines,
      Math.max(0, leftMs - timeoutMs / 2),
      promise
    )
    // A waiter that is no longer in the line has got its answer in the same tick.
    if (outcome !== tooLate || !waiting.includes(waiter)) return (await promise) === 'turn'
    waiting.splice(waiting.indexOf(waiter), 1)
    return false
  }
}

/** Gives the turn to the oldest waiter. If that one's client has left, the next ones are about to, so the newest gets it. */
function passTurn({ waiting }: Line): boolean {
  const hasLeft = (waiter?: Waiter) => waiter?.request.caller?.isConnected === false
  const takesNewest = hasLeft(waiting[0])
  while (hasLeft(waiting[0])) waiting.shift()?.turn.resolve('abandoned')
  while (hasLeft(waiting.at(-1))) waiting.pop()?.turn.resolve('abandoned')
  const next = takesNewest ? waiting.pop() : waiting.shift()
  next?.turn.resolve('turn')
  return next !== undefined
}
