import type { EventEmitter } from 'node:events'
import { AnnealError } from '../core/errors.ts'

/** The part of an HTTP response that the feed uses. */
export interface EventSink extends EventEmitter {
  readonly writableLength: number
  write(text: string): unknown
  end(): unknown
  destroy(): unknown
}

/** One line of JSON for each event name. */
export type EventTexts = ReadonlyMap<string, string>

interface EventFeedOptions {
  /**
   * Called when the first listener connects. Returns the function that the feed calls at each interval to get the latest
   * events. The source may also call `publish` to send events at once.
   */
  readonly open: (publish: (events: EventTexts) => void) => () => EventTexts
  readonly isStopping: () => boolean
}

/** What a listener may receive. */
export interface ListenerAccess {
  /** The stream ends once this is false. */
  isAllowed(): boolean
  /** Returns the part of an event's data that the listener may see. */
  visible(name: string, data: string): string
}

interface Listener {
  readonly access: ListenerAccess
  sent: EventTexts
  /** The intervals in a row in which the client had not read the earlier events. */
  skipped: number
}

const intervalMs = 1000
/** A client that reads nothing for this many intervals is disconnected. */
const skippedMax = 30

/**
 * Sends each listener the events that have changed. A slow listener skips updates, so it never
 * holds more than one set of events in memory. No timer runs while there are no listeners.
 */
export class EventFeed {
  readonly #options: EventFeedOptions
  readonly #listeners = new Map<EventSink, Listener>()
  #latest: EventTexts = new Map()
  #timer: NodeJS.Timeout | undefined

  constructor(options: EventFeedOptions) {
    this.#options = options
  }

  get listenerCount(): number {
    return this.#listeners.size
  }

  /** Throws `not_ready` if the node is stopping. Call it before sending the response headers. */
  checkRunning(): void {
    if (this.#options.isStopping()) throw new AnnealError('not_ready', 'this node is stopping')
  }

  /** Sends all events at once and then their changes. Throws like `checkRunning`. */
  add(sink: EventSink, access: ListenerAccess): void {
    this.checkRunning()
    if (this.listenerCount === 0) {
      const read = this.#options.open((events) => this.#publish(events, 0))
      this.#latest = read()
      this.#timer = setInterval(() => this.#publish(read()), intervalMs)
    }
    sink.once('close', () => this.#remove(sink))
    sink.write(`retry: ${intervalMs}\n\n`)
    const listener = { access, sent: new Map(), skipped: 0 }
    this.#listeners.set(sink, listener)
    this.#send(sink, listener)
  }

  close(): void {
    for (const sink of this.#listeners.keys()) {
      sink.end()
      this.#remove(sink)
    }
  }

  /** `intervals` is the number of intervals that have passed since the last call. */
  #publish(events: EventTexts, intervals = 1): void {
    this.#latest = events
    for (const [sink, listener] of this.#listeners) {
      if (!listener.access.isAllowed()) {
        sink.end()
        this.#remove(sink)
      } else if (sink.writableLength === 0) this.#send(sink, listener)
      else if (listener.skipped + intervals < skippedMax) listener.skipped += intervals
      else {
        sink.destroy()
        this.#remove(sink)
      }
    }
    if (this.#options.isStopping()) this.close()
  }

  #send(sink: EventSink, listener: Listener): void {
    const { sent, access } = listener
    listener.sent = this.#latest
    listener.skipped = 0
    let text = ''
    for (const [name, data] of this.#latest) {
      if (sent.get(name) !== data) text += `event: ${name}\ndata: ${access.visible(name, data)}\n\n`
    }
    if (text !== '') sink.write(text)
  }

  #remove(sink: EventSink): void {
    this.#listeners.delete(sink)
    if (this.listenerCount === 0) clearInterval(this.#timer)
  }
}
