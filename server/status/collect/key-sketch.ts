import type { Clock, RandomSource } from '../../../core/ports.ts'

/** The sampled uses of one key. Each sum decays, and `perSecond` turns it into a rate. */
export interface KeyCounter {
  readonly id: string
  /** The load of the heaviest counter that was removed before this one was added. It protects a new counter from removal, and is not reported. */
  inherited: number
  /** The units of all uses. */
  load: number
  reads: number
  writes: number
  readBytes: number
  writtenBytes: number
  samples: number
  /** The size and the siblings that were last noted, and the monotonic time of that. */
  bytes: number
  siblings: number
  notedMs: number
}

const countersMax = 256
const samplesPerSecond = 200
/** The time constant of the decay. A use counts half after 14 seconds. */
const lifetimeSeconds = 20
/** A key needs this many samples to be reported. One sample may represent hundreds of uses, and still be chance. */
const samplesMin = 3
const perSecondMin = 0.1
const decaying = ['inherited', 'load', 'reads', 'writes', 'readBytes', 'writtenBytes'] as const

const weightOf = ({ inherited, load }: KeyCounter): number => inherited + load

/** Returns the rate that a sum of a counter stands for. */
export function perSecond(sum: number): number {
  return sum / lifetimeSeconds
}

/**
 * Finds the keys with the highest load, with Space-Saving (Metwally et al., 2005) on a sample of their uses. A use has one or
 * more units of load, and each unit has the same chance to be sampled. A use that is not sampled costs one subtraction.
 */
export class KeySketch {
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #random: Pick<RandomSource, 'fraction'>
  readonly #counters = new Map<string, KeyCounter>()
  /** The mean number of units from one sample to the next. */
  #stride = 1
  #countdown = 1
  #window = { startMs: 0, units: 0, samples: 0 }
  /** The weight of the heaviest counter that has been removed. */
  #floor = 0

  constructor(clock: Pick<Clock, 'monotonic'>, random: Pick<RandomSource, 'fraction'>) {
    this.#clock = clock
    this.#random = random
  }

  /** Returns the number of uses that this one represents, or 0 if it is not sampled. `units` is a whole number. */
  sample(units: number): number {
    this.#countdown -= units
    if (this.#countdown > 0) return 0
    const uses = 1 / (1 - (1 - 1 / this.#stride) ** units)
    this.#decay()
    this.#window.units += uses * units
    if (++this.#window.samples % samplesPerSecond === 0) this.#stride *= 2
    this.#drawCountdown()
    return uses
  }

  /** Counts the result of `sample` for a key, and returns the key's counter. */
  count(id: string, isRead: boolean, uses: number, units: number): KeyCounter {
    const counter = this.#counters.get(id) ?? this.#add(id)
    counter[isRead ? 'reads' : 'writes'] += uses
    counter.load += uses * units
    counter.samples++
    return counter
  }

  find(id: string): KeyCounter | undefined {
    return this.#counters.get(id)
  }

  /** Lists the keys that are in regular use, the most used first. */
  frequent(): KeyCounter[] {
    this.#decay()
    return [...this.#counters.values()]
      .filter(({ samples }) => samples >= samplesMin)
      .filter(({ reads, writes }) => perSecond(reads + writes) >= perSecondMin)
      .sort((a, b) => b.reads + b.writes - a.reads - a.writes)
  }

  #add(id: string): KeyCounter {
    if (this.#counters.size === countersMax) this.#makeRoom()
    const counter = {
      id,
      inherited: this.#floor,
      load: 0,
      reads: 0,
      writes: 0,
      readBytes: 0,
      writtenBytes: 0,
      samples: 0,
      bytes: 0,
      siblings: 0,
      notedMs: 0
    }
    this.#counters.set(id, counter)
    return counter
  }

  /** Removes the lighter half of the counters. Most samples are new keys, and a search for each one would slow requests down. */
  #makeRoom(): void {
    const weights = Float64Array.from(this.#counters.values(), weightOf).sort()
    this.#floor = weights[countersMax / 2] ?? 0
    for (const [id, counter] of this.#counters) {
      if (weightOf(counter) <= this.#floor) this.#counters.delete(id)
    }
  }

  /** Once a second at most, lets the counters decay and fits the stride to the load. */
  #decay(): void {
    const nowMs = this.#clock.monotonic()
    const seconds = (nowMs - this.#window.startMs) / 1000
    if (seconds < 1) return
    const factor = Math.exp(-seconds / lifetimeSeconds)
    this.#floor *= factor
    for (const counter of this.#counters.values())
      for (const sum of decaying) counter[sum] *= factor
    this.#stride = Math.max(1, this.#window.units / seconds / samplesPerSecond)
    this.#window = { startMs: nowMs, units: 0, samples: 0 }
    this.#drawCountdown()
  }

  /** Draws the number of units until the next sample, from a geometric distribution. With fixed gaps, a client that cycles through its keys could always show the same one. */
  #drawCountdown(): void {
    const chance = 1 / this.#stride
    this.#countdown =
      chance === 1 ? 1 : 1 + Math.floor(Math.log1p(-this.#random.fraction()) / Math.log1p(-chance))
  }
}
