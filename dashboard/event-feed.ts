import type { EventEmitter } from 'node:events'
import { AnnealError } from '../core/errors.ts'

/** The part of an HTTP response that the feed uses. */
export interface EventSink extends EventEmitter {
  readonly writableLength: number
  write(text: string): unknown
  end(): unknown
  destroy(): unknown
}

/** The data of an event, as one line of JSON. */
interface FeedEvent {
  readonly json: string
}

/** The latest event of each name. */
type Events<Event> = ReadonlyMap<string, Event>

interface EventFeedOptions<Event> {
  /**
   * Called when the first listener connects. Returns the function that the feed calls at each interval to get the latest
   * events. The source may also call `publish` to send events at once.
   */
  readonly open: (publish: (events: Events<Event>) => void) => () => Events<Event>
  readonly isStopping: () => boolean
}

/** What a listener may receive. */
interface ListenerAccess<Event> {
  /** The stream ends once this is false. */
  isAllowed(): boolean
  /** Returns the part of an event's data that the listener may see. */
  visible(event: Event): string
}

interface Listener<Event> {
  readonly access: ListenerAccess<Event>
  sent: Events<Event>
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
export class EventFeed<Event extends FeedEvent> {
  readonly #options: EventFeedOptions<Event>
  readonly #listeners = new Map<EventSink, Listener<Event>>()
  #latest: Events<Event> = new Map()
  #timer: NodeJS.Timeout | undefined

  constructor(options: EventFeedOptions<Event>) {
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
  add(sink: EventSink, access: ListenerAccess<Event>): void {
    this.checkRunning()
    if (this.listenerCount === 0) {
      const read = this.#options.open((events) => this.#publish(events, 0))
      this.#latest = read()
      this.#timer = setInterval(() => this.#publish(read(), 1), intervalMs)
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

  /** Sends the changed events to the listeners that can take them. `intervals` is the number of intervals that have passed since the last call. */
  #publish(events: Events<Event>, intervals: number): void {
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

  #send(sink: EventSink, listener: Listener<Event>): void {
    const { sent, access } = listener
    listener.sent = this.#latest
    listener.skipped = 0
    let text = ''
    for (const [name, event] of this.#latest) {
      if (sent.get(name)?.json === event.json) continue
      text += `event: ${name}\ndata: ${access.visible(event)}\n\n`
    }
    if (text !== '') sink.write(text)
  }

  #remove(sink: EventSink): void {
    this.#listeners.delete(sink)
    if (this.listenerCount === 0) clearInterval(this.#timer)
  }
}
