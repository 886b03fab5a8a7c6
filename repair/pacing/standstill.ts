/** How repair stands still, or nearly so: `creeping` is the lowest rate, where it may not pause. */
export type Standstill = 'paused' | 'creeping'

/** Half a minute of standing still tells whether users wait for repair, or for something else. */
const observationsOfStandstill = 120
/** What is seen of users is up to a second old: at first it is what they waited for before. */
const observationsOfEcho = 4
/** Once the target has been met for five seconds it is the measure again. */
const observationsOfCalm = 20
/** So much slower than without repair the users' requests may become where the target is not met without it either. */
const disturbanceMax = 1.5
/**
 * All nodes look again at one time by their clocks. Each would take what the others do to users for the way things are without
 * repair, and add half as much again to that.
 */
const lookEveryMs = 150_000

interface Verdict {
  readonly slownessMax: number
  readonly standstill: Standstill | null
}

const noVerdict: Verdict = { slownessMax: 1, standstill: null }

/** What standing still has told of users: how slow their requests are without repair. Slowness is in parts of the target. */
export class StandstillJudge {
  #verdict = noVerdict
  /** How slow things were at each observation without repair. */
  #unaided: number[] = []
  #observationsStill = 0
  #goodInARow = 0
  #look = 0

  /** So slow things may be while repair goes on: 1 where nothing else has been told. */
  get slownessMax(): number {
    return this.#verdict.slownessMax
  }

  /** How repair stood still when users waited all the same; null where they did not, as far as is known. */
  get helpedNobody(): Standstill | null {
    return this.#verdict.standstill
  }

  observe(slowness: number, standstill: Standstill | null, nowMs: number): void {
    this.#goodInARow = slowness > 1 ? 0 : this.#goodInARow + 1
    const look = Math.floor(nowMs / lookEveryMs)
    if (look !== this.#look || this.#goodInARow >= observationsOfCalm) this.#forget()
    this.#look = look
    this.#observationsStill = standstill === null ? 0 : this.#observationsStill + 1
    if (standstill === null || this.#observationsStill <= observationsOfEcho) return
    // Pauses are counted together: one good moment ends them, and tells nothing of the rest.
    this.#unaided.push(slowness)
    if (this.#unaided.length < observationsOfStandstill) return
    const unaided = median(this.#unaided)
    this.#forget()
    if (unaided > 1) this.#verdict = { slownessMax: disturbanceMax * unaided, standstill }
  }

  #forget(): void {
    this.#verdict = noVerdict
    this.#unaided = []
  }
}

function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b)
  return sorted[sorted.length >> 1] ?? 0
}
