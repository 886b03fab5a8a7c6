import type { AnnealClientError } from './client-error.ts'
import { keptLosing } from './retry.ts'
import { sleep } from './sleep.ts'
import type { CallOptions } from './types.ts'

export interface Limits extends Pick<CallOptions, 'signal'> {
  /** By `performance.now`. */
  readonly deadlineMs: number
}

/** An attempt that has lost a race. `losses` counts those of its call, including this one. */
interface Loss {
  readonly startMs: number
  readonly losses: number
  readonly isWriter: boolean
}

const attemptsRemembered = 24
/** Each recent loss on the same key multiplies the pause by this. */
const growth = 24
const factorMax = 144
const pauseMsMax = 8000

/**
 * Chooses the pause after a lost race, as a multiple of the duration of the lost attempt. The multiple is 1 where conflicts are
 * rare. It grows with the client's recent losses on the same key, because the attempts of many writers on a busy key only delay the winner.
 */
export class Backoff {
  /** The latest attempts to write: the key on which each has lost, or null for a commit. */
  #recent: readonly (string | null)[] = []

  noteCommit(): void {
    this.#note(null)
  }

  /** Errors: `conflict` if the time is over. */
  async pause(refusal: AnnealClientError, loss: Loss, limits: Limits): Promise<void> {
    const key = String(refusal.problem['key'])
    const nowMs = performance.now()
    const leftMs = limits.deadlineMs - nowMs
    if (leftMs <= 0) throw keptLosing(refusal, key)
    const factor = loss.isWriter ? this.factorAfterLoss(key) : 1
    // A call that has lost often pauses less. It would otherwise starve, because the winner starts its next call at once.
    const pauseMs = Math.min((nowMs - loss.startMs) * factor, pauseMsMax) / loss.losses
    await sleep((0.5 + Math.random() / 2) * Math.min(pauseMs, leftMs / 2), limits.signal)
  }

  /** Notes the loss of a writer, and returns the multiple for its pause. */
  factorAfterLoss(key: string): number {
    const losses = this.#recent.filter((other) => other === key).length
    this.#note(key)
    return Math.min(growth ** losses, factorMax)
  }

  #note(key: string | null): void {
    this.#recent = [...this.#recent, key].slice(-attemptsRemembered)
  }
}
