import { latin1Bytes, latin1Of } from '../../../core/bytes.ts'
import { keyBytes, keyText } from '../../../core/key-text.ts'
import type { Clock, RandomSource } from '../../../core/ports.ts'
import { type Grant, hasBucket } from '../../cluster/access/permissions.ts'
import type { NodeFigures } from '../cluster-view.ts'
import type { Overview } from '../schemas.ts'
import { reportedBytesMax } from './sanitize-message.ts'

/** The sampled requests for one key. The names hold one byte in each character. */
interface KeyCounter {
  readonly bucket: string
  readonly key: string
  /** The weight of the heaviest counter that was removed before this one was added. It protects a new counter from removal, and is not reported. */
  inherited: number
  reads: number
  writes: number
  samples: number
}

const countersMax = 256
const samplesPerSecond = 200
/** The time constant of the decay. A request counts half after 14 seconds. */
const lifetimeSeconds = 20
/** A key needs this many samples to be reported. One sample may represent hundreds of requests, and still be chance. */
const samplesMin = 3
const perSecondMin = 0.1
const reportedMax = 20
const shownMax = 10

const weightOf = ({ inherited, reads, writes }: KeyCounter) => inherited + reads + writes

/**
 * Finds the keys that the clients of this node use most, with Space-Saving (Metwally et al., 2005) on a sample of the
 * requests. A request that is not sampled costs one decrement.
 */
export class HotKeys {
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #random: Pick<RandomSource, 'fraction'>
  readonly #counters = new Map<string, KeyCounter>()
  /** The number of requests that one sample represents. */
  #stride = 1
  #countdown = 1
  #window = { startMs: 0, requests: 0, samples: 0 }
  /** The weight of the heaviest counter that has been removed. */
  #floor = 0

  constructor(clock: Pick<Clock, 'monotonic'>, random: Pick<RandomSource, 'fraction'>) {
    this.#clock = clock
    this.#random = random
  }

  /** Records an authorised request. It ignores names of more than 1 KiB. */
  observe(bucket: string, key: string, isRead: boolean, toBytes = keyBytes): void {
    if (--this.#countdown > 0) return
    const weight = this.#stride
    this.#decay()
    if (bucket.length <= reportedBytesMax && key.length <= reportedBytesMax)
      this.#count(latin1Of(Buffer.from(bucket)), latin1Of(toBytes(key)), isRead, weight)
    this.#window.requests += weight
    if (++this.#window.samples % samplesPerSecond === 0) this.#stride *= 2
    this.#drawCountdown()
  }

  /** The hottest keys, the hottest first. */
  top(): NodeFigures['hotKeys'] {
    this.#decay()
    return [...this.#counters.values()]
      .filter(({ samples }) => samples >= samplesMin)
      .sort((a, b) => b.reads + b.writes - a.reads - a.writes)
      .slice(0, reportedMax)
      .map(({ bucket, key, reads, writes }) => ({
        bucket: latin1Bytes(bucket),
        key: latin1Bytes(key),
        readsPerSecond: reads / lifetimeSeconds,
        writesPerSecond: writes / lifetimeSeconds
      }))
      .filter((each) => each.readsPerSecond + each.writesPerSecond >= perSecondMin)
  }

  #count(bucket: string, key: string, isRead: boolean, weight: number): void {
    if (bucket.length > reportedBytesMax || key.length > reportedBytesMax) return
    const id = `${bucket.length} ${bucket}${key}`
    let counter = this.#counters.get(id)
    if (counter === undefined) {
      if (this.#counters.size === countersMax) this.#makeRoom()
      counter = { bucket, key, inherited: this.#floor, reads: 0, writes: 0, samples: 0 }
      this.#counters.set(id, counter)
    }
    counter[isRead ? 'reads' : 'writes'] += weight
    counter.samples++
  }

  /** Removes the lighter half of the counters. Most samples are new keys, and a search for each one would slow requests down. */
  #makeRoom(): void {
    const weights = Float64Array.from(this.#counters.values(), weightOf).sort()
    this.#floor = weights[countersMax / 2] ?? 0
    for (const [id, counter] of this.#counters) {
      if (weightOf(counter) <= this.#floor) this.#counters.delete(id)
    }
  }

  /** Once a second at most, lets the counters decay and fits the stride to the rate of requests. */
  #decay(): void {
    const nowMs = this.#clock.monotonic()
    const seconds = (nowMs - this.#window.startMs) / 1000
    if (seconds < 1) return
    const factor = Math.exp(-seconds / lifetimeSeconds)
    this.#floor *= factor
    for (const counter of this.#counters.values()) {
      counter.inherited *= factor
      counter.reads *= factor
      counter.writes *= factor
    }
    this.#stride = Math.max(1, this.#window.requests / seconds / samplesPerSecond)
    this.#window = { startMs: nowMs, requests: 0, samples: 0 }
    this.#drawCountdown()
  }

  /** Draws the number of requests until the next sample, from a geometric distribution. With fixed gaps, a client that cycles through its keys could always show the same one. */
  #drawCountdown(): void {
    const chance = 1 / this.#stride
    this.#countdown =
      chance === 1 ? 1 : 1 + Math.floor(Math.log1p(-this.#random.fraction()) / Math.log1p(-chance))
  }
}

/** Adds up the reports of all nodes, the hottest key first. */
export function mergeHotKeys(reports: readonly NodeFigures['hotKeys'][]): Overview['hotKeys'] {
  const merged = new Map<string, Overview['hotKeys'][number]>()
  for (const report of reports.flatMap((each) => each.slice(0, reportedMax))) {
    const [bucket, key] = [keyText(report.bucket), keyText(report.key)]
    const id = `${bucket.length} ${bucket}${key}`
    const sum = merged.getOrInsertComputed(id, () => ({
      bucket,
      key,
      readsPerSecond: 0,
      writesPerSecond: 0
    }))
    sum.readsPerSecond = Number((sum.readsPerSecond + report.readsPerSecond).toFixed(2))
    sum.writesPerSecond = Number((sum.writesPerSecond + report.writesPerSecond).toFixed(2))
  }
  return [...merged.values()].sort(
    (a, b) => b.readsPerSecond + b.writesPerSecond - a.readsPerSecond - a.writesPerSecond
  )
}

/** Returns the ten hottest keys of the buckets that an access token may read. */
export function visibleHotKeys(all: Overview['hotKeys'], grant: Grant): Overview['hotKeys'] {
  return all.filter(({ bucket }) => hasBucket(grant, bucket)).slice(0, shownMax)
}
