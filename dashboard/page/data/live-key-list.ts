import { AnnealClient } from '../../../client/client.ts'
import { AnnealClientError } from '../../../client/client-error.ts'
import { sleep } from '../../../client/sleep.ts'
import { clientOptions } from '../api/session.ts'
import { retryLoadMs } from '../hooks/use-polled.ts'
import { failureText } from './failure-text.ts'
import {
  fetchKeyPage,
  fetchPreviousStart,
  type KeySelection,
  type ShownKeyPage
} from './key-page.ts'

export interface KeyListState {
  /** Null until the first listing has arrived, and if a page that was asked for cannot be listed. */
  readonly page: ShownKeyPage | null
  /** Why the last listing failed, or empty. */
  readonly error: string
  readonly watch: 'starting' | 'live' | 'delayed' | 'reconnecting'
}

interface KeyListListener {
  onState(state: KeyListState): void
  /** The user wants the page with this start. The URL decides, so the list waits for `show`. */
  onTurn(start: string): void
  /** The bucket was dropped or got a new type. */
  onReset(): void
  /** A key was written, and has this ETag now. Null stands for a delete. */
  onChange(key: string, etag: string | null): void
}

const retryMsMin = 1000
const retryMsMax = 15_000
const connectMs = 35_000
/** Each event costs the cluster a read. After this many in one period, the watch pauses for a period. */
const eventsPerPeriodMax = 1000
const periodMs = 5000
/** A node that may have missed a change lists the whole prefix of an open watch. A new watch ends that, and lists nothing. */
const renewalMs = 60_000
const listDelayMs = 500

/**
 * Holds one page of a bucket's keys, and keeps it current with a watch. The watch leaves out the
 * present keys, and the page is listed again after a change or a reconnection, so the cost does not depend
 * on the size of the bucket.
 */
export class LiveKeyList {
  readonly #selection: KeySelection
  readonly #listener: KeyListListener
  #state: KeyListState = { page: null, error: '', watch: 'starting' }
  #start = ''
  /** By the start of a page, the start of the page from which the user has turned to it. */
  readonly #previousStarts = new Map<string, string>()
  #listTimer: ReturnType<typeof setTimeout> | undefined
  #isListing = false
  #needsListing = false
  #signal = AbortSignal.abort()

  constructor(selection: KeySelection, listener: KeyListListener) {
    this.#selection = selection
    this.#listener = listener
  }

  /** Lists the page and follows its changes until the signal aborts. */
  async follow(signal: AbortSignal): Promise<void> {
    this.#signal = signal
    this.#update({ watch: 'starting' })
    void this.list()
    for (let retryMs = retryMsMin; !signal.aborted; retryMs = Math.min(2 * retryMs, retryMsMax)) {
      const renewal = AbortSignal.timeout(renewalMs)
      const end = await this.#watch(AbortSignal.any([signal, renewal])).catch(endOf)
      if (signal.aborted) return
      if (renewal.aborted && end === 'lost') continue
      const wasLive = this.#state.watch === 'live'
      if (wasLive) retryMs = retryMsMin
      this.#update({ watch: end === 'busy' ? 'delayed' : 'reconnecting' })
      if (end === 'reset') {
        this.#previousStarts.clear()
        this.#listener.onReset()
      }
      // A listing may succeed while a watch lacks its quorum.
      if (end === 'reset' || !wasLive) void this.list()
      await sleep(end === 'busy' ? periodMs : retryMs)
    }
  }

  /** Lists the shown page again. If a listing is running, another one follows it. */
  async list(): Promise<void> {
    this.#needsListing = true
    if (this.#isListing) return
    this.#isListing = true
    while (this.#needsListing && !this.#signal.aborted) {
      const signal = this.#signal
      const start = this.#start
      this.#needsListing = false
      try {
        const page = await fetchKeyPage(this.#selection, start, signal)
        if (!signal.aborted && start === this.#start) this.#update({ page, error: '' })
      } catch (thrown) {
        if (signal.aborted) continue
        const { page } = this.#state
        this.#update({
          page: page?.start === this.#start ? page : null,
          error: failureText(thrown)
        })
        this.#listAfter(retryLoadMs)
      }
    }
    this.#isListing = false
  }

  /** Lists the page with this start. */
  show(start: string): void {
    this.#start = start
    void this.list()
  }

  turnForward(): void {
    const { page } = this.#state
    if (page?.start !== this.#start || page.next === null) return
    this.#previousStarts.set(page.next, page.start)
    this.#listener.onTurn(page.next)
  }

  /** Turns to the page from which the user came. After a link or a reload, it must look for the previous page. */
  async turnBack(): Promise<void> {
    const [start, signal] = [this.#start, this.#signal]
    try {
      const previous =
        this.#previousStarts.get(start) ??
        (await fetchPreviousStart(this.#selection, start, signal))
      if (!signal.aborted && start === this.#start) this.#listener.onTurn(previous)
    } catch (thrown) {
      if (signal.aborted) return
      this.#update({ error: failureText(thrown) })
      this.#listAfter(retryLoadMs)
    }
  }

  /** Runs one watch until it is too busy. Rejects if its connection fails, because a listing is cheaper than catching up. */
  async #watch(signal: AbortSignal): Promise<'busy' | 'lost'> {
    const { bucket, prefix } = this.#selection
    const client = new AnnealClient({ ...clientOptions(), timeoutMs: connectMs })
    const onRetry = (error: Error) => {
      throw error
    }
    let period = { endMs: 0, events: 0 }
    for await (const event of client.watch(bucket, { prefix, initial: false, signal, onRetry })) {
      if (event.type === 'synced') {
        this.#update({ watch: 'live' })
        void this.list()
      } else {
        this.#listener.onChange(event.key, event.type === 'put' ? event.etag : null)
        this.#listAfter(listDelayMs)
      }
      const nowMs = performance.now()
      if (nowMs > period.endMs) period = { endMs: nowMs + periodMs, events: 0 }
      if (++period.events > eventsPerPeriodMax) return 'busy'
    }
    return 'lost'
  }

  /** One listing covers all the changes of a moment. */
  #listAfter(delayMs: number): void {
    this.#listTimer ??= setTimeout(() => {
      this.#listTimer = undefined
      void this.list()
    }, delayMs)
  }

  #update(change: Partial<KeyListState>): void {
    this.#state = { ...this.#state, ...change }
    this.#listener.onState(this.#state)
  }
}

function endOf(thrown: unknown): 'reset' | 'lost' {
  return thrown instanceof AnnealClientError && thrown.code === 'cursor_expired' ? 'reset' : 'lost'
}
