import type { AnnealError } from '../../core/errors.ts'
import { compareGenerations } from '../../storage/rows/stored-bucket.ts'
import { withoutValue } from '../../storage/versions/version.ts'
import type { KeyView, RequestOptions } from '../data/data-request.ts'
import type { DataService } from '../data/data-service.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { Subscriptions, Watcher } from './subscriptions.ts'
import { type Topic, topicOf } from './topics.ts'
import { Alarm, isTemporary, type WatchClient } from './watch-client.ts'

export interface WaitRequest {
  readonly bucket: string
  readonly key: string
  /** The options of each read. */
  readonly options: RequestOptions
  readonly waitMs: number
  /** Whether this state of the key ends the wait. */
  readonly isAwaited: (view: KeyView) => boolean
  readonly client: WatchClient
}

export interface WaitResult {
  /** The latest state. Its siblings have no values if the time has run out. */
  readonly view: KeyView
  readonly hasTimedOut: boolean
}

/** The delay before a failed read is repeated. */
const retryMs = 500
const expiryPollMs = 200

/** A get that waits until its key is in the awaited state. It reads the key again after each notice, and when a value expires. */
export class KeyWait implements Watcher {
  readonly topic: Topic
  readonly alarm: Alarm
  readonly #context: CoordinatorContext
  readonly #data: DataService
  readonly #subscriptions: Subscriptions
  readonly #request: WaitRequest
  #generation
  /** The latest state without its values, or the error of the latest read. */
  #latest: KeyView | AnnealError | null = null
  #mayHaveChanged = false

  /** Errors: `bad_key`. */
  constructor(
    context: CoordinatorContext,
    data: DataService,
    subscriptions: Subscriptions,
    request: WaitRequest
  ) {
    const { bucket, key } = data.checkKey(request.bucket, request.key)
    this.topic = topicOf('key', bucket, key)
    this.#context = context
    this.#data = data
    this.#subscriptions = subscriptions
    this.#request = request
    this.alarm = new Alarm(context.timers, request.client)
    this.#generation = context.cluster.generationOf(request.bucket)
  }

  /**
   * Errors: those of `DataService.get`, if the first or the last read fails; those of `checkAccess`; `not_ready` if the
   * node stops or the client disconnects; `quorum_unavailable` if the node stays cut off.
   */
  async run(): Promise<WaitResult> {
    const { clock } = this.#context
    const deadlineMs = clock.monotonic() + this.#request.waitMs
    const first = await this.#read()
    if (first !== null) return first
    this.#subscriptions.add(this)
    try {
      for (let leftMs = deadlineMs - clock.monotonic(); leftMs > 0; ) {
        const dueInMs = this.#dueInMs()
        await this.alarm.sleep(Math.min(leftMs, dueInMs))
        await this.#subscriptions.turn()
        // The wait ends with a read, because a node that has just been cut off gets no notices.
        const isDue = dueInMs < leftMs || clock.monotonic() >= deadlineMs
        const result = this.#mayHaveChanged || isDue ? await this.#read() : null
        if (result !== null) return result
        leftMs = deadlineMs - clock.monotonic()
      }
    } finally {
      this.#subscriptions.delete(this)
    }
    const view = this.#latest
    if (view === null || view instanceof Error) throw view
    return { view, hasTimedOut: true }
  }

  onNotice(): void {
    this.#mayHaveChanged = true
    this.alarm.raise()
  }

  onGap(): void {
    this.onNotice()
  }

  onRound(): void {
    const { bucket, client } = this.#request
    const generation = this.#context.cluster.generationOf(bucket)
    if (compareGenerations(generation, this.#generation) !== 0) this.onNotice()
    this.#generation = generation
    try {
      client.checkAccess()
    } catch (thrown) {
      this.alarm.end(thrown)
    }
  }

  /** The wait goes on while its reads succeed, as they may with `r=1`. */
  onCutOff(error: AnnealError): void {
    if (this.#latest instanceof Error) this.alarm.end(error)
    else this.onNotice()
  }

  /** Resolves with null if the wait goes on. */
  async #read(): Promise<WaitResult | null> {
    const { bucket, key, options, isAwaited, client } = this.#request
    this.#mayHaveChanged = false
    this.#subscriptions.beginRead(this)
    const view = await this.#data.get(bucket, key, options).catch((thrown: unknown) => {
      if (this.#latest === null || !isTemporary(thrown)) throw thrown
      return thrown
    })
    client.checkAccess()
    if (view instanceof Error) this.#latest = view
    else if (isAwaited(view)) return { view, hasTimedOut: false }
    else this.#latest = { ...view, siblings: view.siblings.map(withoutValue) }
    return null
  }

  /** The time until the key must be read even without a notice. */
  #dueInMs(): number {
    const latest = this.#latest
    if (latest === null || latest instanceof Error) return retryMs
    const times = latest.siblings.map(({ expiresAtMs }) => expiresAtMs || Infinity)
    // A consistent value expires by its proposer's clock, which may be far behind this one.
    const soonestMs = latest.revision === undefined ? 1 : expiryPollMs
    return Math.max(soonestMs, Math.min(...times) - this.#context.clock.now())
  }
}
