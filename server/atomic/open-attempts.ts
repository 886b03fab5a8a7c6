import { latin1Of } from '../../core/bytes.ts'
import { outOfReach } from '../health/health.ts'
import type { PaxosContext } from '../paxos/paxos-context.ts'

/** An attempt begins with this many random bytes. The id of its coordinator follows, except in a lock that 0.5.0 has stored. */
const randomBytes = 16
const askTimeoutMs = 3000

/** Knows the attempts that this node coordinates, and asks the coordinator of any other. A node that has started again knows none. */
export class OpenAttempts {
  readonly #context: PaxosContext
  readonly #open = new Set<string>()

  constructor(context: PaxosContext) {
    this.#context = context
  }

  /** Returns the name of a new attempt. It is open until `close`. */
  open(): Uint8Array {
    const { selfId, random } = this.#context
    const attempt = Buffer.concat([random.bytes(randomBytes), Buffer.from(selfId)])
    this.#open.add(latin1Of(attempt))
    return attempt
  }

  close(attempt: Uint8Array): void {
    this.#open.delete(latin1Of(attempt))
  }

  isOpen(attempt: Uint8Array): boolean {
    return this.#open.has(latin1Of(attempt))
  }

  /** Resolves with `unknown` if the attempt names no coordinator, or if that node is down, silent or slow. Never rejects. */
  async stateOf(attempt: Uint8Array): Promise<'open' | 'closed' | 'unknown'> {
    const { selfId, peers, health } = this.#context
    const coordinator = latin1Of(attempt.subarray(randomBytes))
    if (coordinator === selfId) return this.isOpen(attempt) ? 'open' : 'closed'
    // If this node is slow too, no node would do the work any faster.
    const isSick = () =>
      !health.isWithinReach(coordinator) &&
      (health.stateOf(coordinator) !== 'slow' || health.isWithinReach(selfId))
    if (coordinator === '' || isSick()) return 'unknown'
    const asking = peers.ask(coordinator, 'small', { kind: 'askAttempt', attempt }, askTimeoutMs)
    const answer = await health.whileWithinReach(coordinator, asking, isSick)
    if (answer === outOfReach || answer.kind !== 'attemptState') return 'unknown'
    return answer.isOpen ? 'open' : 'closed'
  }
}
