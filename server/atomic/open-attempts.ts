import { ByteWriter, compareBytes, latin1Of } from '../../core/bytes.ts'
import { outOfReach } from '../health/health.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'

/**
 * An attempt begins with this many unique bytes, of which the first are the time of its call. The id of its coordinator follows,
 * except in a lock that 0.5.0 has stored.
 */
const uniqueBytes = 16
const askTimeoutMs = 3000

/** An attempt is `locking` while it holds its anchor and waits for its other keys. */
type AttemptState = 'locking' | 'open' | 'closed'

/** Orders attempts by the time of their calls. */
export function isYounger(attempt: Uint8Array, other: Uint8Array): boolean {
  return compareBytes(attempt, other) > 0
}

/** Knows the attempts that this node coordinates, and asks the coordinator of any other. A node that has started again knows none. */
export class OpenAttempts {
  readonly #context: PaxosContext
  readonly #open = new Map<string, 'locking' | 'open'>()

  constructor(context: PaxosContext) {
    this.#context = context
  }

  /** Returns the name of a new attempt, whose call has begun at this time of the cluster. It is open until `close`. */
  open(calledMs: number): Uint8Array {
    const { selfId, random } = this.#context
    const time = new ByteWriter().uint48(Math.max(0, Math.floor(calledMs))).finish()
    const attempt = Buffer.concat([
      time,
      random.bytes(uniqueBytes - time.length),
      Buffer.from(selfId)
    ])
    this.#open.set(latin1Of(attempt), 'open')
    return attempt
  }

  async whileLocking<T>(attempt: Uint8Array, lock: () => Promise<T>): Promise<T> {
    this.#open.set(latin1Of(attempt), 'locking')
    const result = await lock()
    this.#open.set(latin1Of(attempt), 'open')
    return result
  }

  close(attempt: Uint8Array): void {
    this.#open.delete(latin1Of(attempt))
  }

  ownStateOf(attempt: Uint8Array): AttemptState {
    return this.#open.get(latin1Of(attempt)) ?? 'closed'
  }

  /** Resolves with `unknown` if the attempt names no coordinator, or if that node is down, silent or slow. Never rejects. */
  async stateOf(attempt: Uint8Array): Promise<AttemptState | 'unknown'> {
    const { selfId, peers, health } = this.#context
    const coordinator = latin1Of(attempt.subarray(uniqueBytes))
    if (coordinator === selfId) return this.ownStateOf(attempt)
    // If this node is slow too, no node would do the work any faster.
    const isSick = () =>
      !health.isWithinReach(coordinator) &&
      (health.stateOf(coordinator) !== 'slow' || health.isWithinReach(selfId))
    if (coordinator === '' || isSick()) return 'unknown'
    const asking = peers.ask(coordinator, 'small', { kind: 'askAttempt', attempt }, askTimeoutMs)
    const answer = await health.whileWithinReach(coordinator, asking, isSick)
    if (answer === outOfReach || answer.kind !== 'attemptState') return 'unknown'
    if (answer.isLocking) return 'locking'
    return answer.isOpen ? 'open' : 'closed'
  }
}
